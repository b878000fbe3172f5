// @ts-check
/** @import { BansView } from '../../schemas/admin/bans.ts' */
import { button } from './actions.js'
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { element, untrusted, moment, table } from './dom.js'

/** Renders the cluster's bans, each with a button to lift it. */
export async function banList() {
  /** @type {BansView} */
  const { bans } = await ask('api/v1/bans')
  if (bans.length === 0)
    return element(
      'p',
      {},
      'No bans. Ban a client on the Clients page, or a user or address with grapevine ban.',
    )
  return table(
    'Bans',
    ['banned', 'type', 'until', ''],
    bans.map(({ by, value, untilMs }) => [
      untrusted(value),
      by,
      untilMs === null ? 'no expiry' : moment(untilMs),
      operatorControls(liftButton({ by, value })),
    ]),
  )
}

/** @param {{ by: string, value: string }} ban */
export function liftButton(ban) {
  return button('Lift ban', () => ask(`api/v1/bans?${new URLSearchParams(ban)}`, { method: 'DELETE' }))
}

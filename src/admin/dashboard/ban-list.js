// @ts-check
/** @import { BansView } from '../../schemas/admin/bans.ts' */
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { button, element, untrusted, moment, table } from './dom.js'

/** The cluster's bans, each with a button to lift it. */
export class BanList {
  constructor() {
    this.place = element('div', { 'aria-live': 'polite' })
    this.shown = ''
  }

  async update() {
    /** @type {BansView} */
    const { bans } = await ask('api/v1/bans')
    // Redraw only on change, so that a button is not replaced during a click.
    if (JSON.stringify(bans) === this.shown) return
    this.shown = JSON.stringify(bans)
    this.place.replaceChildren(
      bans.length === 0
        ? element(
            'p',
            {},
            'No bans. Ban a client on the Clients page, or a user or address with grapevine ban.',
          )
        : table(
            'Bans',
            ['banned', 'type', 'until', ''],
            bans.map(({ by, value, untilMs }) => [
              untrusted(value),
              by,
              untilMs === null ? 'no expiry' : moment(untilMs),
              operatorControls(button('Lift ban', () => void this.lift({ by, value }))),
            ]),
          ),
    )
  }

  /** @param {{ by: string, value: string }} ban */
  async lift(ban) {
    await ask(`api/v1/bans?${new URLSearchParams(ban)}`, { method: 'DELETE' })
    await this.update()
  }
}

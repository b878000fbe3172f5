// @ts-check
/** @import { BansView } from '../../schemas/admin/bans.ts' */
import { button, confirmed } from './actions.js'
import { ask } from './api.js'
import { liftButton } from './ban-list.js'
import { operatorControls } from './caller.js'
import { element, moment } from './dom.js'
import { LiveView } from './live-view.js'

/** The controls that disconnect or ban a client, and the notice of its ban. @param {string} clientId */
export function clientControls(clientId) {
  const target = { by: 'client', value: clientId }
  const time = element(
    'select',
    { 'aria-label': 'Ban duration' },
    element('option', { value: 3600 }, '1 hour'),
    element('option', { value: 86_400 }, '1 day'),
    element('option', { value: 0 }, 'all time'),
  )

  async function kick() {
    if (await confirmed('Disconnect this client? It can reconnect.', 'Disconnect', clientId))
      await ask('api/v1/kick', { method: 'POST', body: target })
  }

  async function ban() {
    const seconds = Number(time.value)
    const until = seconds === 0 ? 'until the ban is lifted' : `for ${time.selectedOptions[0]?.text ?? ''}`
    if (await confirmed(`Ban this client from all nodes ${until}?`, 'Ban', clientId))
      await ask('api/v1/bans', { method: 'POST', body: seconds === 0 ? target : { ...target, seconds } })
  }

  async function banNotice() {
    /** @type {BansView} */
    const { bans } = await ask('api/v1/bans')
    const found = bans.find(({ by, value }) => by === 'client' && value === clientId)
    if (found === undefined) return ''
    const until = found.untilMs === null ? 'the ban is lifted' : moment(found.untilMs)
    return element(
      'div',
      { class: 'missing failing line title' },
      element('span', {}, 'This client id is banned until ', until, '.'),
      operatorControls(liftButton(target)),
    )
  }

  return {
    buttons: operatorControls(button('Disconnect', kick), button('Ban', ban), ' for ', time),
    ban: new LiveView(banNotice),
  }
}

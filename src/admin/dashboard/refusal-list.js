// @ts-check
/** @import { RefusalsView } from '../../schemas/admin/history.ts' */
import { ask } from './api.js'
import { amount, clientLink, element, missingData, moment, table, untrusted, untrustedText } from './dom.js'

/** The recently refused connections of all nodes, fetched each time the list is expanded. */
export function refusalList() {
  const list = element('div')
  const details = element(
    'details',
    { class: 'refusals' },
    element('summary', {}, 'Refused connections'),
    list,
  )
  details.addEventListener('toggle', () => void (details.open && load()))

  async function load() {
    list.replaceChildren(element('p', { class: 'faint' }, 'Loading…'))
    /** @type {RefusalsView} */
    const view = await ask('api/v1/refusals')
    list.replaceChildren(
      missingData(view, 'Connections that were refused there are missing.'),
      view.refusals.length === 0 ? element('p', {}, 'No recent refusals.') : refusalTable(view),
    )
  }
  return details
}

/** @param {RefusalsView} view */
function refusalTable({ refusals }) {
  return table(
    'Refused connections',
    ['client', 'user', 'from', 'reason', 'node', '#attempts', 'latest'],
    refusals
      .toReversed()
      .map(({ clientId, username, remote, detail, nodeId, count, atMs }) => [
        clientId === '' ? untrusted(clientId) : clientLink(clientId),
        username === null ? '' : untrusted(username),
        remote === null ? '' : untrusted(remote),
        untrustedText(detail),
        untrusted(nodeId),
        amount(count),
        moment(atMs),
      ]),
  )
}

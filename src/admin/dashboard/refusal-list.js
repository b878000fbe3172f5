// @ts-check
/** @import { RefusalsView } from '../../schemas/admin/history.ts' */
import { param, setParams } from './address.js'
import { ask } from './api.js'
import { amount, clientLink, element, missingData, moment, table, untrusted, untrustedText } from './dom.js'
import { LiveView } from './live-view.js'

/** The recently refused connections of all nodes, fetched while the list is expanded. */
export function refusalList() {
  const list = new LiveView(async () => {
    if (param('refusals') === '') return ''
    /** @type {RefusalsView} */
    const view = await ask('api/v1/refusals')
    return [
      missingData(view, 'Connections that were refused there are missing.'),
      view.refusals.length === 0 ? element('p', {}, 'No recent refusals.') : refusalTable(view),
    ]
  })
  const place = element(
    'details',
    { class: 'refusals', open: param('refusals') !== '' },
    element('summary', {}, 'Refused connections'),
    list.place,
  )
  place.addEventListener('toggle', () => {
    if (place.isConnected) void setParams({ refusals: place.open ? 'open' : '' }, 'replaceState')
  })
  return { place, update: () => list.update() }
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

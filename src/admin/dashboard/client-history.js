// @ts-check
/** @import { BansView } from '../../schemas/admin/bans.ts' */
/** @import { ClientHistoryView } from '../../schemas/admin/history.ts' */
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { button, confirmed, element, missingData, untrusted, moment, table } from './dom.js'

const WORDS = {
  connected: 'connected',
  disconnected: 'disconnected',
  'taken-over': 'session taken over',
  refused: 'connection refused',
  dropping: 'dropping messages',
  dropped: 'messages dropped',
  limited: 'rate-limited',
  'publish-denied': 'publish denied',
  'session-ended': 'session ended',
}

/**
 * Renders the controls that disconnect or ban a client.
 *
 * @param {string} clientId
 * @param {() => void} changed Called after a disconnect, ban or unban.
 */
export async function clientControls(clientId, changed) {
  /** @type {BansView} */
  const { bans } = await ask('api/v1/bans')
  const isBanned = bans.some(({ by, value }) => by === 'client' && value === clientId)
  const target = { by: 'client', value: clientId }

  const kick = async () => {
    if (!(await confirmed('Disconnect this client? It can reconnect.', 'Disconnect', clientId))) return
    await ask('api/v1/kick', { method: 'POST', body: target })
    changed()
  }
  const ban = async () => {
    const seconds = Number(time.value)
    const until = seconds === 0 ? 'until the ban is lifted' : `for ${time.selectedOptions[0]?.text ?? ''}`
    if (!(await confirmed(`Ban this client from all nodes ${until}?`, 'Ban', clientId))) return
    await ask('api/v1/bans', { method: 'POST', body: seconds === 0 ? target : { ...target, seconds } })
    changed()
  }
  const lift = async () => {
    await ask(`api/v1/bans?${new URLSearchParams(target)}`, { method: 'DELETE' })
    changed()
  }
  const time = element(
    'select',
    { 'aria-label': 'Ban duration' },
    element('option', { value: 3600 }, '1 hour'),
    element('option', { value: 86_400 }, '1 day'),
    element('option', { value: 0 }, 'all time'),
  )
  return operatorControls(
    button('Disconnect', () => void kick()),
    ' ',
    isBanned ? button('Lift ban', () => void lift()) : [button('Ban', () => void ban()), ' for ', time],
  )
}

/** Renders a client's recent history on all nodes. @param {string} clientId */
export async function clientHistory(clientId) {
  /** @type {ClientHistoryView} */
  const { events, unresponsive } = await ask(`api/v1/history?${new URLSearchParams({ clientId })}`)
  return [
    element('h3', {}, 'History'),
    events.length === 0
      ? element('p', {}, 'No recent events.')
      : table(
          'Client history',
          ['time', 'event', 'reason', 'node', 'from', 'user'],
          events
            .toReversed()
            .map(({ atMs, nodeId, event, detail, remote, username }) => [
              moment(atMs),
              element('span', { class: gradeOf(event) }, WORDS[event]),
              untrusted(detail),
              untrusted(nodeId),
              remote === null ? '' : untrusted(remote),
              username === null ? '' : untrusted(username),
            ]),
        ),
    missingData({ unresponsive }, 'The history may be incomplete.'),
  ]
}

/** @param {ClientHistoryView['events'][number]['event']} event */
function gradeOf(event) {
  if (event === 'connected') return 'good'
  return ['refused', 'dropping', 'publish-denied'].includes(event) ? 'bad' : 'warn'
}

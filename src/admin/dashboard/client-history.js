// @ts-check
/** @import { ClientHistoryView } from '../../schemas/admin/history.ts' */
import { ask } from './api.js'
import { element, missingData, untrusted, moment, table } from './dom.js'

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
  discarded: 'messages discarded',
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
  return ['refused', 'dropping', 'discarded', 'publish-denied'].includes(event) ? 'bad' : 'warn'
}

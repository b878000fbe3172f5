import type { Clock } from '../../../core/ports/clock.ts'
import type { LocalSession } from '../../../core/ports/operator/node-control.ts'
import { oneAtATime } from '../../../core/promises.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import type { ClientDirectory } from '../../mqtt/connection/client-directory.ts'
import type { SortedSessions } from '../../schemas/admin/node-control.ts'
import { sessionOrder, type SortedSessionsQuery } from '../../schemas/admin/sorted-sessions.ts'
import { detailsMatcher } from './session-listings.ts'

export const SESSIONS_PER_TURN = 5000

/**
 * Returns a function that selects a page of sorted sessions with a full scan, so that publishing has no index to maintain. Scans run one
 * at a time, so that concurrent requests do not lengthen an event loop turn.
 */
export function sessionSorter(
  source: Pick<ClientDirectory, 'clientIds' | 'describe'>,
  clock: Pick<Clock, 'defer'>,
) {
  return oneAtATime(async (query: SortedSessionsQuery): Promise<SortedSessions> => {
    const { prefix, connected, limit, after, afterValue = 0 } = query
    const text = query.text?.toLowerCase()
    const matches = detailsMatcher(query)
    const compare = sessionOrder(query.sort)
    const start =
      after === undefined ? undefined : { clientId: after, queued: afterValue, dropped: afterValue }
    const page = { sessions: [] as LocalSession[], total: 0, offset: 0 }
    const clientIds = source.clientIds()
    for (let at = 0; at < clientIds.length; at += SESSIONS_PER_TURN) {
      await new Promise<void>(resolve => clock.defer(resolve))
      const last = page.sessions[limit - 1]
      for (const clientId of clientIds.slice(at, at + SESSIONS_PER_TURN)) {
        if (!clientId.startsWith(prefix) || queueNameOf(clientId) !== undefined) continue
        if (text !== undefined && !clientId.toLowerCase().includes(text)) continue
        const session = source.describe(clientId)
        if (session === undefined || connected === !session.connected || !matches(session)) continue
        page.total++
        if (start !== undefined && compare(session, start) <= 0) page.offset++
        else if (last === undefined || compare(session, last) < 0) page.sessions.push(session)
      }
      page.sessions.sort(compare).splice(limit)
    }
    return page
  })
}

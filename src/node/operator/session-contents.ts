import { limits } from '../../../core/limits.ts'
import type { SessionContents, SessionMessage } from '../../schemas/admin/node-control.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import type { Timeline } from '../../../core/timeline.ts'
import type { Session } from '../../mqtt/session/session.ts'

/** No further messages are read from disk once their payloads have reached this size. */
const READ_BYTES_MAX = 8 * 1024 * 1024

/** Returns a bounded number of a session's subscriptions and messages, without changing the session. */
export async function readSessionContents(
  session: Session,
  journal: Pick<SessionJournal, 'readQueue'>,
  timeline: Pick<Timeline, 'wallAt'>,
): Promise<SessionContents> {
  const messageOf = (qos: QoS, publication: Publication | undefined, packetId?: number): SessionMessage => ({
    qos,
    packetId,
    content: publication && { topic: publication.topic, payload: publication.payload },
    expiresAtMs: publication?.expiresAtMs && Math.round(timeline.wallAt(publication.expiresAtMs)),
  })
  const subscriptions = first(session.subscriptions, limits.shownSubscriptionsMax).map(
    ([filter, options]) => {
      const { qos, noLocal, retainAsPublished, subscriptionIdentifiers } = options
      return { filter, qos, noLocal, retainAsPublished, identifier: subscriptionIdentifiers[0] }
    },
  )
  // Return early, because reading `session.queue` would allocate a queue for a session that has none.
  if (session.queuedCount + session.inflightCount === 0) return { subscriptions, inflight: [], queued: [] }
  const { queue, queueDeliveries: work, clientId } = session
  const max = limits.shownMessagesMax
  const inflight = [
    ...first(queue.inflightMessages(), max).map(([id, { qos, publication }]) =>
      messageOf(qos, publication, id),
    ),
    ...first(work?.inflightMessages() ?? [], max).map(([id, { publication }]) =>
      messageOf(1, publication, id),
    ),
  ]
  const { firstStored } = queue
  const queued = queue
    .waitingFrom(0, max)
    .filter(({ position }) => position < firstStored)
    .map(({ qos, publication }) => messageOf(qos, publication))
  // Read the rest from disk in a loop, because one read of large messages returns fewer than requested.
  for (let from = firstStored, bytes = 0; from < Infinity && queued.length < max && bytes < READ_BYTES_MAX;) {
    const entries = await journal.readQueue(clientId, from, max - queued.length)
    for (const entry of entries) {
      const message =
        'isReleased' in entry ? messageOf(2, undefined) : messageOf(entry.qos, entry.publication)
      bytes += message.content?.payload.length ?? 0
      queued.push(message)
    }
    from = (entries.at(-1)?.position ?? Infinity) + 1
  }
  return { subscriptions, inflight: inflight.slice(0, max), queued }
}

function first<T>(items: Iterable<T>, max: number): T[] {
  const found: T[] = []
  for (const item of items) if (found.push(item) === max) break
  return found
}

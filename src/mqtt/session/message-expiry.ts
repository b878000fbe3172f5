/** Lets an `ExpirySweeper` remove the expired messages of sessions, including those that store a queue partition. */
import type { BacklogAccess, ExpiringMessage, ExpirySweeper } from '../../../core/expiry/expiry-sweeper.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { QueuedId, SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import type { DeliveryQueue } from './delivery-queue.ts'

export interface SweptMessage extends ExpiringMessage, QueuedId {
  readonly publication: Publication | undefined
  readonly bytes: number
}

/** The part of a session that the sweep needs. */
interface SweptSession {
  readonly clientId: ClientId
  readonly isJournaled: boolean
  readonly isDeparting: boolean
  readonly queuedCount: number
  readonly queue: DeliveryQueue
  dropExpired(messages: readonly SweptMessage[]): number
}

export type SessionSweeper = ExpirySweeper<SweptSession, SweptMessage>

export function sessionBacklogs(
  journal: Pick<SessionJournal, 'readQueue'>,
): BacklogAccess<SweptSession, SweptMessage> {
  return {
    // The new owner needs even expired messages, to put the copies that it has received directly in order.
    maySweep: session => !session.isDeparting,
    firstFrom: (session, start) =>
      session.queuedCount === 0 ? Infinity : session.queue.firstWaitingFrom(start),
    async read(session, start, max) {
      const { clientId, isJournaled, queuedCount } = session
      if (queuedCount === 0) return []
      const entries: readonly { position: number; publication?: Publication | undefined }[] = isJournaled
        ? await journal.readQueue(clientId, start, Math.min(max, queuedCount))
        : session.queue.waitingFrom(start, max)
      return entries.map(({ position, publication }) => ({
        position,
        publication,
        expiresAtMs: publication?.expiresAtMs,
        bytes: publication === undefined ? 0 : queuedBytes(publication),
      }))
    },
    drop: (session, expired) => session.dropExpired(expired),
  }
}

import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { LocalDelivery } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import type { QueuedMessage } from '../session/delivery-queue.ts'
import type { IdentifiedCopy } from '../session/session-client.ts'

export type Recipient = Pick<LocalDelivery, 'isConnected' | 'tails'> & {
  readonly arrival?: object | undefined
}

/** What a client's session tells `RetainedRepeats` about the messages of its non-shared subscriptions. */
export interface RepeatPort {
  /** The session has sent or queued a live retained write. */
  delivered(session: Recipient, write: RetainedEntry, copy: IdentifiedCopy, isSent: boolean): void
  /** The session has not taken a retransmitted write, because it has had it before. */
  skipped(session: Recipient, write: RetainedEntry, qos: QoS): void
  /** The session has not taken a forwarded write, because it has had it on its previous node. */
  skippedForward(session: Recipient, write: RetainedEntry): void
  /** The session has sent a message that had been waiting. */
  sentFromQueue(session: Recipient, message: Publication, copy: IdentifiedCopy): void
  /** True for a waiting repeat if the session has last sent the same or a newer write on its topic. Each owner may have queued one. */
  isNeedless(session: Recipient, message: Publication, copy: IdentifiedCopy): boolean
  isOutdated(write: RetainedEntry): boolean
  /** True for an outdated write after which the stored one would have to be repeated. */
  isReplaced(write: RetainedEntry): boolean
  /** True if the session's queue has sent a newer write of the topic since it was last empty. */
  hasSentNewer(session: Recipient, write: RetainedEntry): boolean
  /** True if `caughtUp` has work to do. */
  awaitsCatchUp(session: Recipient): boolean
  /** No message waits for the session's client any more. */
  caughtUp(session: Recipient): void
  /** Queues the session's pending repeats, so that they migrate with it. */
  flush(session: Recipient): void
  /** A departing session passes a waiting message to its next owner, in the snapshot or the tail. */
  migrating(session: Recipient, message: QueuedMessage): void
  /** Queues a departing session's postponed repeats and then calls `done`. All members must have flushed up to `flushedAtMs`. */
  drain(session: Recipient, flushedAtMs: number, done: () => void): void
  /** The session has ended or left. */
  forget(session: Recipient): void
}

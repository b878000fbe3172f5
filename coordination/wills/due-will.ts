/** A dead node's will on its way from the coordination store to the MQTT layer. */
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'

/** Wall clock times between which a will's node failed. */
export interface FailureTimes {
  /** When the node claimed the session; 0 if that is unknown. */
  readonly claimedAtMs: number
  /** Precedes the client's later connections. A backup lacks their claims, so for its wills this is `claimedAtMs`. */
  readonly deadAtMs: number
}

/**
 * Publishes a will under its message id. Resolves after the local commit and, at QoS 1 or 2, once each matching node has accepted
 * the will or the will is in the outbox for that node. It also resolves if the will is refused or dropped.
 */
export type PublishWill = (will: WillRecord, times: FailureTimes) => Promise<void>

/** Returns undefined while this node cannot route messages, because it is starting or stopping. */
export type WillPublisherSource = () => PublishWill | undefined

import type { QueuedRecord } from '../../../core/ports/storage/session-journal.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'

/** A message of a `DeliveryQueue` that is in memory. */
export interface QueuedMessage extends Omit<QueuedRecord, 'publication'> {
  /** Undefined after PUBREC, when only the rest of the QoS 2 exchange remains. */
  publication: Publication | undefined
  /** True if the message may have been sent before, so that DUP is set [MQTT-3.3.1-1]. */
  duplicate: boolean
  /**
   * Journal sequence of the message's write; 0 if it was restored, read from disk or not journaled. Exception: a new QoS 2 message of a
   * shared subscription gets the journal's latest sequence even if the session is not journaled.
   */
  readonly storeSequence: number
  /** Marks a further copy of a message that is being sent to overlapping subscriptions. It does not count towards the queue's limits. */
  readonly isCopy?: true
}

export function bytesOf({ publication, isCopy }: QueuedMessage): number {
  return publication === undefined || isCopy === true ? 0 : queuedBytes(publication)
}

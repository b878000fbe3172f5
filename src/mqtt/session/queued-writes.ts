/**
 * Finds the last retained write of a topic in a connected session's queue, so that a QoS 0 write waits only for its own topic.
 *
 * It misses a write that was evicted, or that was queued before the connection and is still on disk only. Such a write is overtaken, and
 * the stored one is then repeated (PROTOCOL 10.13).
 */
import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { queuedStampOf } from '../../../core/retained/queued-stamp.ts'
import type { DeliveryQueue, QueuedMessage } from './delivery-queue.ts'
import type { OverlappingSubscriptions } from './overlapping-subscriptions.ts'

const TOPICS_MAX = 4096

export class QueuedWrites {
  readonly #overlaps: OverlappingSubscriptions
  readonly #ends = new Map<string, number>()
  #scannedBelow = 0

  constructor(overlaps: OverlappingSubscriptions) {
    this.#overlaps = overlaps
  }

  /** Call for a message that stays on disk only. `endOf` finds those in memory by itself. */
  note(message: Pick<QueuedMessage, 'position' | 'publication' | 'subscriptionIdentifiers'>): void {
    const { publication, position } = message
    if (publication === undefined || queuedStampOf(publication) === undefined) return
    const end = position + this.#overlaps.copyCount(message)
    this.#ends.set(publication.topic, Math.max(end, this.#ends.get(publication.topic) ?? 0))
    evictOldest(this.#ends, TOPICS_MAX)
  }

  /** Returns the position after the topic's last write and its copies, or 0 if there is none. */
  endOf(topic: string, queue: DeliveryQueue): number {
    const end = Math.min(queue.firstStored, queue.nextPosition)
    for (const message of queue.waitingBetween(this.#scannedBelow, end)) this.note(message)
    this.#scannedBelow = end
    return this.#ends.get(topic) ?? 0
  }
}

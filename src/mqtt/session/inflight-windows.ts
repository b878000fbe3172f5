/**
 * Sizes the in-flight windows of this node's clients (PROTOCOL 1.14). Every client may have `options.inflightMax` messages in flight. A
 * client that announces a higher Receive Maximum gets a *wide* window, which is also limited in bytes.
 */
import { limits } from '../../../core/limits.ts'
import type { MqttOptions } from '../mqtt-options.ts'
import type { DeliveryQueue, QueueTotals } from './delivery-queue.ts'
import type { SessionClient } from './session-client.ts'
import type { Subscriber } from './slow-subscribers.ts'

export class InflightWindows {
  readonly standard: number
  readonly #widest: number
  readonly #totals: QueueTotals
  readonly #options: MqttOptions

  constructor(options: MqttOptions, totals: QueueTotals) {
    this.standard = options.inflightMax
    this.#widest = options.requestedInflightMax ?? options.inflightMax
    this.#options = options
    this.#totals = totals
  }

  /** Returns the window for a CONNECT. */
  negotiate(receiveMaximum: number | undefined): number {
    return Math.min(receiveMaximum ?? this.standard, this.#widest)
  }

  /** True if one more of the queue's messages may be put in flight. `isClient` is false for a durable queue, which has its own limits. */
  isOpen(queue: DeliveryQueue, client: SessionClient, isClient: boolean): boolean {
    const { inflightCount, inflightBytes } = queue
    if (inflightCount >= client.inflightMax) return false
    if (isClient && this.fillsShare(queue.size - queue.waitingCount, inflightBytes)) return false
    if (inflightCount < (client.standardWindow ?? Infinity)) return true
    const isScarce = this.#totals.inflightBytes >= limits.inflightBytesTotalMax
    return inflightBytes < (isScarce ? limits.wideWindowBytesMin : limits.wideWindowBytesMax)
  }

  /**
   * True if so many messages in flight close the window. The policy `oldest` can drop only waiting messages, so those in flight must leave
   * room for them. The last message sent can exceed the share of bytes, and a third still leaves room for another of its size.
   */
  fillsShare(count: number, byteCount: number): boolean {
    const { queueDrop, queueMessagesMax, queueBytesMax } = this.#options
    if (queueDrop !== 'oldest') return false
    return count >= queueMessagesMax / 2 || byteCount >= queueBytesMax / 3
  }
}

/** True if a retained or shared-subscription message fits into the window. A wide window could hold more than the queue's limits allow. */
export function hasWindowSpace(session: Subscriber, client: SessionClient): boolean {
  if (session.queuedCount >= client.inflightMax) return false
  return session.queuedCount < (client.standardWindow ?? Infinity) || (session.isCaughtUp && session.hasRoom)
}

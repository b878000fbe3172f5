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

  constructor({ inflightMax, requestedInflightMax = inflightMax }: MqttOptions, totals: QueueTotals) {
    this.standard = inflightMax
    this.#widest = requestedInflightMax
    this.#totals = totals
  }

  /** Returns the window for a CONNECT. */
  negotiate(receiveMaximum: number | undefined): number {
    return Math.min(receiveMaximum ?? this.standard, this.#widest)
  }

  /** True if one more of the queue's messages may be put in flight. */
  isOpen({ inflightCount, inflightBytes }: DeliveryQueue, client: SessionClient): boolean {
    if (inflightCount >= client.inflightMax) return false
    if (inflightCount < (client.standardWindow ?? Infinity)) return true
    const isScarce = this.#totals.inflightBytes >= limits.inflightBytesTotalMax
    return inflightBytes < (isScarce ? limits.wideWindowBytesMin : limits.wideWindowBytesMax)
  }
}

/** True if a retained or shared-subscription message fits into the window. A wide window could hold more than the queue's limits allow. */
export function hasWindowSpace(session: Subscriber, client: SessionClient): boolean {
  if (session.queuedCount >= client.inflightMax) return false
  return session.queuedCount < (client.standardWindow ?? Infinity) || (session.isCaughtUp && session.hasRoom)
}

import type { Clock } from '../../../core/ports/clock.ts'
import type {
  PartitionAttachment,
  Delivery,
  Outcome,
  MessageRef,
  QueueConsumer,
} from '../../../core/ports/queues.ts'

interface ShareEvents {
  /** Called when the partition has more messages than credit. */
  readonly onCreditRequest: () => void
  /** Called when credit becomes free: a reduction has taken effect, or a message of an earlier attachment is settled. */
  readonly onFree: () => void
  /** Called when the consumer is left holding messages of an attachment that has ended. */
  readonly onDetached: () => void
  /** Returns false if the consumer must not receive this message now. */
  readonly admit: (delivery: Delivery) => boolean
}

/** A consumer as one partition sees it, with that partition's share of the consumer's credit. */
export class CreditShare implements QueueConsumer {
  readonly clientId: string
  readonly nodeId: string
  credit = 0
  attachment: PartitionAttachment | undefined
  wantsCredit = false
  /** True if the partition's request for credit has priority. */
  hasPriority = false
  /** The highest number of unsettled messages since the last rebalance. */
  peakHeld = 0
  /** When the credit was last raised. */
  grantedMs = -Infinity
  /** When the credit was last raised or a message was delivered or settled. */
  usedMs = -Infinity
  readonly #consumer: QueueConsumer
  readonly #clock: Pick<Clock, 'now'>
  readonly #events: ShareEvents
  /** Delivery times of the unsettled messages, by position, except those that `expireHeld` has removed. */
  readonly #held = new Map<number, number>()
  /** Positions that were delivered again, as after a timeout, while they were in `#held`. The consumer settles each delivery. */
  #repeated: number[] = []
  /** The unsettled deliveries of earlier attachments. They use the consumer's credit, but the partition does not know them. */
  #earlier: { readonly position: number; readonly sinceMs: number }[] = []
  /** The credit that the partition may still be using until it confirms the last change. */
  #creditBefore = 0

  constructor(consumer: QueueConsumer, clock: Pick<Clock, 'now'>, events: ShareEvents) {
    this.#consumer = consumer
    this.#clock = clock
    this.#events = events
    this.clientId = consumer.clientId
    this.nodeId = consumer.nodeId
  }

  get spare(): number {
    return this.credit - this.#held.size
  }

  get isLowering(): boolean {
    return this.#creditBefore > this.credit
  }

  /** The part of the consumer's credit that is unavailable to other partitions, including unconfirmed reductions but not `earlierCount`. */
  get taken(): number {
    return Math.max(this.credit, this.#creditBefore, this.#held.size + this.#repeated.length)
  }

  get earlierCount(): number {
    return this.#earlier.length
  }

  /** Withholds the credit of the unsettled messages from the next attachment, until the consumer settles them. */
  detached(): void {
    const sinceMs = this.#clock.now()
    const unsettled = [...this.#held, ...this.#repeated.map(position => [position, sinceMs] as const)]
    if (unsettled.length === 0) return
    this.#earlier = this.#earlier.concat(unsettled.map(([position, sinceMs]) => ({ position, sinceMs })))
    this.#held.clear()
    this.#repeated = []
    this.credit = Math.max(0, this.credit - unsettled.length)
    this.#events.onDetached()
  }

  change(by: number): void {
    const before = this.credit
    this.credit += by
    if (by > 0) {
      this.wantsCredit = false
      this.grantedMs = this.usedMs = this.#clock.now()
    }
    if (this.attachment === undefined) return
    this.#creditBefore = Math.max(this.#creditBefore, before)
    this.attachment.creditChanged()
  }

  creditConfirmed(): void {
    const wasLowering = this.isLowering
    this.#creditBefore = 0
    if (wasLowering) this.#events.onFree()
  }

  requestCredit(hasPriority: boolean): void {
    this.wantsCredit = true
    this.hasPriority = hasPriority
    this.#events.onCreditRequest()
  }

  canAccept(): boolean {
    return this.#consumer.canAccept()
  }

  deliver(delivery: Delivery): boolean {
    // The partition gives a last allowed delivery only to an idle consumer, but it cannot see the earlier deliveries.
    if (delivery.isLast === true && this.earlierCount > 0) return false
    if (!this.#events.admit(delivery) || !this.#consumer.deliver(delivery)) return false
    const { position, needsTopicAck } = delivery
    if (needsTopicAck !== true && this.#held.has(position)) this.#repeated.push(position)
    this.usedMs = this.#clock.now()
    this.#held.set(position, this.usedMs)
    this.peakHeld = Math.max(this.peakHeld, this.#held.size)
    // One response on a topic settles all deliveries of a message.
    if (needsTopicAck === true && this.#takeEarlier(position)) this.#events.onFree()
    return true
  }

  settle(delivery: MessageRef, outcome: Outcome, error?: string): void {
    this.usedMs = this.#clock.now()
    if (this.#takeEarlier(delivery.position)) {
      // Any other outcome is moot, because the partition has already taken the message back.
      if (outcome === 'done') this.attachment?.remove(delivery)
      this.#events.onFree()
      return
    }
    const index = this.#repeated.indexOf(delivery.position)
    if (index === -1) this.#held.delete(delivery.position)
    else this.#repeated.splice(index, 1)
    this.attachment?.settle(delivery, outcome, error)
  }

  /** Removes a delivery from `#earlier`. Returns false if it is not there. */
  #takeEarlier(position: number): boolean {
    for (let index = 0; index < this.#earlier.length; index++) {
      if (this.#earlier[index]?.position !== position) continue
      this.#earlier.splice(index, 1)
      return true
    }
    return false
  }

  /**
   * Forgets messages held for `heldMs` or longer, which the partition times out. Withdraws the request for more credit if the current
   * credit was never fully used since the last rebalance.
   */
  expireHeld(heldMs: number): void {
    const nowMs = this.#clock.now()
    for (const [position, sinceMs] of this.#held) if (nowMs - sinceMs >= heldMs) this.#held.delete(position)
    this.#earlier = this.#earlier.filter(({ sinceMs }) => nowMs - sinceMs < heldMs)
    if (this.peakHeld < this.credit) this.wantsCredit = false
  }

  resetPeak(): void {
    this.peakHeld = this.#held.size
  }
}

/**
 * Connects a consumer to all partitions of a queue and divides its credit among them.
 *
 * Partitions start with equal shares. A partition with a backlog requests more and receives credit that others leave
 * unused. Partitions on the consumer's node, and those without a consumer on their own node, have priority. Invariant:
 * the shares and the unsettled messages of earlier attachments never add up to more than the consumer's credit, because
 * credit is revoked from one share before it is granted to another.
 */
import type { Timer } from '../../../core/ports/clock.ts'
import type {
  QueueDeclaration,
  Delivery,
  Outcome,
  QueueAttachment,
  MessageRef,
  QueueConsumer,
} from '../../../core/ports/queues.ts'
import { CreditShare } from './credit-share.ts'
import type { AttachmentPorts } from './partition-connections.ts'

const REBALANCE_MS = 250
/** Minimum interval between progress reports to the partitions. */
const PROGRESS_MS = 250

export class ConsumerAttachment implements QueueAttachment {
  readonly #consumer: QueueConsumer
  readonly #ports: AttachmentPorts
  /** Each partition's share of the credit, by partition id. */
  readonly #shares = new Map<string, CreditShare>()
  /** Shares of removed partitions whose messages the consumer has yet to settle, as after a timeout. */
  readonly #removed = new Map<string, CreditShare>()
  #credit = 0
  /** With `ackTopics`, the time after which an unacknowledged message stops using the consumer's credit. */
  #heldMs = Infinity
  /** Timer for the next rebalance; set while a partition has requested more credit, or messages of an earlier attachment can time out. */
  #timer: Timer | undefined
  /** The latest message that `#admit` allowed on its final delivery (`Delivery.isLast`), until the consumer settles it. */
  #last: (MessageRef & { readonly sinceMs: number }) | undefined
  #progressReportedMs = -Infinity

  constructor(consumer: QueueConsumer, ports: AttachmentPorts) {
    this.#consumer = consumer
    this.#ports = ports
  }

  /** Sets the queue's current partitions and options. */
  setPartitions(parts: readonly QueueDeclaration[]): void {
    const ids = new Set(parts.map(({ id }) => id))
    for (const [id, share] of this.#shares) {
      if (ids.has(id)) continue
      this.#shares.delete(id)
      share.attachment?.close()
      share.attachment = undefined
      share.detached()
      if (share.earlierCount > 0) this.#removed.set(id, share)
    }
    const [first] = parts
    this.#credit = Math.min(this.#consumer.credit, first?.inflightMax ?? 0)
    this.#heldMs = first?.ackTopics === true ? first.ackTimeoutMs : Infinity
    this.#revokeExcess()
    const added = parts.filter(({ id }) => !this.#shares.has(id))
    const events = {
      onCreditRequest: () => this.#onCreditRequest(),
      onFree: () => this.#divide(),
      onDetached: () => this.#scheduleRebalance(),
      admit: (delivery: Delivery) => this.#admit(delivery),
    }
    for (const { id } of added)
      this.#shares.set(id, new CreditShare(this.#consumer, this.#ports.clock, events))
    this.#divide()
    for (const { id, name } of added) {
      const share = this.#shares.get(id) as CreditShare
      share.attachment = this.#ports.partitions.connect(name, share)
    }
  }

  settle(delivery: MessageRef, outcome: Outcome, error?: string): void {
    if (this.#last?.position === delivery.position && this.#last.queueId === delivery.queueId)
      this.#last = undefined
    const share = this.#shares.get(delivery.queueId)
    if (share === undefined) return this.#removed.get(delivery.queueId)?.settle(delivery, outcome, error)
    share.settle(delivery, outcome, error)
    this.#reportProgress(share)
    if (this.#timer !== undefined && share.spare > 0 && this.#isAnyStarved) share.change(-1)
  }

  close(): void {
    this.#timer?.cancel()
    for (const { attachment } of this.#shares.values()) attachment?.close()
    this.#shares.clear()
  }

  /**
   * Restarts the consumer's timeout in the other partitions, whose messages may wait behind the one just settled. A
   * credit announcement without a change serves as the report; it is sent at most once per `PROGRESS_MS`.
   */
  #reportProgress(settled: CreditShare): void {
    if (settled.usedMs - this.#progressReportedMs < PROGRESS_MS) return
    this.#progressReportedMs = settled.usedMs
    for (const share of this.#shares.values())
      if (share !== settled && share.spare < share.credit) share.change(0)
  }

  /** Scales the shares down after an update has lowered `inflightMax`. */
  #revokeExcess(): void {
    const credits = Array.from(this.#shares.values(), share => [share, share.credit] as const)
    const total = credits.reduce((sum, [, credit]) => sum + credit, 0)
    const available = Math.max(0, this.#credit - this.#earlierCount)
    if (total <= available) return
    for (const [share, credit] of credits) share.change(Math.floor((credit * available) / total) - credit)
  }

  /** Number of unsettled messages that no current attachment to a partition knows. */
  get #earlierCount(): number {
    const all = [...this.#shares.values(), ...this.#removed.values()]
    return all.reduce((sum, { earlierCount }) => sum + earlierCount, 0)
  }

  /** Lets the consumer hold only one of this queue's messages on its last allowed delivery, so that a crash cannot dead-letter several. */
  #admit({ isLast, queueId, position }: Delivery): boolean {
    if (isLast !== true) return true
    const nowMs = this.#ports.clock.now()
    if (this.#last !== undefined && nowMs - this.#last.sinceMs < this.#heldMs) return false
    this.#last = { queueId, position, sinceMs: nowMs }
    return true
  }

  #scheduleRebalance(): void {
    this.#timer ??= this.#ports.clock.schedule(REBALANCE_MS, () => this.#rebalance())
  }

  #onCreditRequest(): void {
    this.#scheduleRebalance()
    if (!this.#isAnyStarved) return
    const nowMs = this.#ports.clock.now()
    const idle = [...this.#shares.values()].find(
      ({ spare, usedMs }) => spare > 0 && nowMs - usedMs >= REBALANCE_MS,
    )
    idle?.change(-1)
  }

  /** True if a share in `#requesting` has no credit, and no credit is being revoked from any partition. */
  get #isAnyStarved(): boolean {
    for (const { isLowering } of this.#shares.values()) if (isLowering) return false
    return this.#requesting.some(({ credit }) => credit === 0)
  }

  /** The shares that requested credit; only those with priority, if there are any. */
  get #requesting(): readonly CreditShare[] {
    const requesting = [...this.#shares.values()].filter(({ wantsCredit }) => wantsCredit)
    const needed = requesting.filter(({ hasPriority }) => hasPriority)
    return needed.length > 0 ? needed : requesting
  }

  /**
   * If a partition requests credit, revokes credit from the shares outside `#requesting` that were not just raised: all of it from those
   * that also made a request, and unused credit from the rest. If a share in `#requesting` has less than an equal split, also caps every
   * share at that split. Then grants any free credit.
   */
  #rebalance(): void {
    this.#timer = undefined
    const all = [...this.#shares.values()]
    const fair = Math.floor(this.#credit / all.length)
    const nowMs = this.#ports.clock.now()
    for (const share of [...all, ...this.#removed.values()]) share.expireHeld(this.#heldMs)
    const requesting = this.#requesting
    if (requesting.length > 0) {
      const isOneShort = requesting.some(({ credit }) => credit < fair)
      for (const share of all) {
        const isUsed = requesting.includes(share) || nowMs - share.grantedMs < REBALANCE_MS
        const needed = isUsed
          ? share.credit
          : share.wantsCredit
            ? 0
            : Math.max(share.peakHeld, Math.min(1, fair))
        const kept = isOneShort ? Math.min(needed, fair) : needed
        if (kept < share.credit) share.change(kept - share.credit)
      }
    }
    // Credit can become free without an `onFree` call: unsettled messages may still be using it when its revocation is confirmed.
    this.#divide()
    if (requesting.length > 0) this.#onCreditRequest()
    else if (this.#heldMs < Infinity && this.#earlierCount > 0) this.#scheduleRebalance()
    for (const share of all) share.resetPeak()
  }

  /** Grants free credit to the requesting partitions, or else to all, smallest share first. */
  #divide(): void {
    const all = [...this.#shares.values()]
    const requesting = this.#requesting
    const among = requesting.length > 0 ? requesting : all
    for (const [id, { earlierCount }] of this.#removed) if (earlierCount === 0) this.#removed.delete(id)
    const free = this.#credit - this.#earlierCount - all.reduce((sum, { taken }) => sum + taken, 0)
    const credits = new Map(among.map(share => [share, share.credit]))
    for (let left = free; left > 0 && among.length > 0; left--) {
      const [least] = [...credits].reduce((found, one) => (one[1] < found[1] ? one : found))
      credits.set(least, (credits.get(least) ?? 0) + 1)
    }
    for (const [share, credit] of credits) if (credit > share.credit) share.change(credit - share.credit)
  }
}

/**
 * The messages of a partition that exceeded a consumer's Maximum Packet Size, and wait for another consumer.
 *
 * Only a consumer's own node knows the size of the packet, so each consumer is tried once. The messages wait outside the retry schedule,
 * where they would delay the retries that any consumer can take. Invariant: a waiting message is in `Consumer.untried` of exactly those
 * consumers that have not refused it.
 */
import type { Consumer, Item, Oversize, QueueConsumers } from './queue-consumers.ts'

export class OversizedMessages {
  readonly #consumers: Pick<QueueConsumers, 'all' | 'canTake'>
  readonly #waiting = new Map<Item, Oversize>()

  constructor(consumers: Pick<QueueConsumers, 'all' | 'canTake'>) {
    this.#consumers = consumers
  }

  /** True if a waiting message may fit a consumer. */
  get hasUntried(): boolean {
    return this.#consumers.all.some(({ untried }) => untried.size > 0)
  }

  refusedBy(item: Item, consumer: Consumer): void {
    item.oversize ??= { refusedBy: new WeakSet(), unfitMs: 0 }
    item.oversize.refusedBy.add(consumer)
    this.add(item, item.oversize)
  }

  add(item: Item, oversize: Oversize): void {
    this.#waiting.set(item, oversize)
    for (const consumer of this.#consumers.all)
      if (!oversize.refusedBy.has(consumer)) consumer.untried.add(item)
  }

  /** Does nothing if the message is not waiting. */
  remove(item: Item): void {
    if (item.oversize === undefined || !this.#waiting.delete(item)) return
    for (const { untried } of this.#consumers.all) untried.delete(item)
  }

  consumerAdded({ untried }: Consumer): void {
    for (const item of this.#waiting.keys()) untried.add(item)
  }

  /** Calls `offer` with each consumer's untried messages while that consumer has room, and until a message keeps waiting. */
  offerAll(offer: (item: Item) => void): void {
    if (this.#waiting.size === 0) return
    for (const consumer of this.#consumers.all) {
      for (const item of consumer.untried) {
        if (this.#consumers.canTake(consumer, item)) offer(item)
        if (this.#waiting.has(item)) break
      }
    }
  }

  /** Adds `elapsedMs` to the messages that every consumer has refused, and returns those that have reached `unfitMsMax`. */
  age(elapsedMs: number, unfitMsMax: number): Item[] {
    const { all } = this.#consumers
    const overdue: Item[] = []
    if (all.length === 0) return overdue
    for (const [item, oversize] of this.#waiting) {
      if (all.some(({ untried }) => untried.has(item))) continue
      oversize.unfitMs += elapsedMs
      if (oversize.unfitMs >= unfitMsMax) overdue.push(item)
    }
    return overdue
  }

  clear(): void {
    this.#waiting.clear()
  }
}

/**
 * Keeps the durable delivery counts that `deliveriesMax` limits.
 *
 * A delivery is counted before it happens and waits until the count is committed, so a restart or failover cannot lose
 * the count. If no consumer can then take the message, the count is decremented again.
 */
import { metadataOf, withMetadata } from './message-metadata.ts'
import type { Item } from './queue-consumers.ts'
import type { QueueSession } from './queue-session.ts'

export class DeliveryCounter {
  readonly #session: Pick<QueueSession, 'rewrite' | 'isCommitted'>
  #pending: { readonly item: Item; readonly sequence: number }[] = []

  constructor(session: Pick<QueueSession, 'rewrite' | 'isCommitted'>) {
    this.#session = session
  }

  /** Number of deliveries that wait for their commit. */
  get pendingCount(): number {
    return this.#pending.length
  }

  get firstPending(): Item | undefined {
    return this.#pending[0]?.item
  }

  count(item: Item): void {
    this.#pending.push({ item, sequence: this.#add(item, 1) })
  }

  uncount(item: Item): void {
    this.#add(item, -1)
  }

  /** Removes and returns the next item whose count is committed. */
  takeCommitted(): Item | undefined {
    const [first] = this.#pending
    if (first === undefined || !this.#session.isCommitted(first.sequence)) return undefined
    this.#pending.shift()
    return first.item
  }

  clear(): void {
    this.#pending = []
  }

  #add(item: Item, change: 1 | -1): number {
    const deliveries = metadataOf(item.publication).deliveries + change
    item.publication = withMetadata(item.publication, { deliveries })
    return this.#session.rewrite(item.position, item.publication)
  }
}

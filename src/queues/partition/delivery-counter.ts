/**
 * Keeps the durable delivery counts that `deliveriesMax` limits.
 *
 * A delivery is counted before it happens and waits until the count is committed, so a restart or failover cannot lose
 * the count. If no consumer can then take the message, the count is decremented again.
 */
import { metadataOf, withMetadata } from './message-metadata.ts'
import type { Item, QueueConsumers } from './queue-consumers.ts'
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

  isPending(item: Item): boolean {
    return this.#pending.some(pending => pending.item === item)
  }

  /** True if a consumer can take another delivery; by default, of a new message. The pending deliveries use credit too. */
  hasCredit(consumers: Pick<QueueConsumers, 'nextAvailable' | 'freeCredit'>, item?: Item): boolean {
    const first = this.#pending[0]?.item
    // The consumers of an oversized message reserve their credit for it.
    if (first === undefined || item?.oversize !== undefined)
      return consumers.nextAvailable(item) !== undefined
    return item?.isLast !== true && !first.isLast && this.#pending.length < consumers.freeCredit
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
    // An update may have set `deliveriesMax` after the delivery that is now undone.
    const deliveries = Math.max(0, metadataOf(item.publication).deliveries + change)
    item.publication = withMetadata(item.publication, { deliveries })
    return this.#session.rewrite(item.position, item.publication)
  }
}

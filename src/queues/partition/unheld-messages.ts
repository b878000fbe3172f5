import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { OrderedInflightTable } from '../../mqtt/session/inflight-table.ts'
import type { Item, QueueConsumers } from './queue-consumers.ts'
import type { QueueSession } from './queue-session.ts'

/** A queue stops reading ahead when the messages that wait for a retry or a transfer take this much memory. Its partitions share it. */
const UNHELD_BYTES_MAX = 64 * 1024 * 1024
/** The memory that a message in flight takes beyond its `queuedBytes`, roughly. */
const ITEM_OVERHEAD_BYTES = 1024

/** A view of a partition's messages in flight that no consumer holds. They wait in memory for a delivery or a transfer. */
export class UnheldMessages {
  readonly #session: QueueSession
  readonly #items: OrderedInflightTable<Item>
  readonly #consumers: Pick<QueueConsumers, 'heldCount'>
  readonly #declaration: () => QueueDeclaration
  /** The position from which `nextParked` continues. */
  #parkedFrom = 0

  constructor(
    session: QueueSession,
    items: OrderedInflightTable<Item>,
    consumers: Pick<QueueConsumers, 'heldCount'>,
    declaration: () => QueueDeclaration,
  ) {
    this.#session = session
    this.#items = items
    this.#consumers = consumers
    this.#declaration = declaration
  }

  /** A delay connector holds all its messages, which then cost no time. */
  *values(): Iterable<Item> {
    if (this.#items.size === this.#consumers.heldCount) return
    for (const item of this.#items.values()) if (item.holder === undefined) yield item
  }

  /** True if too many messages have failed. Their size is estimated from that of all messages in flight. */
  get isClogged(): boolean {
    const { size } = this.#items
    const itemBytes = ITEM_OVERHEAD_BYTES + this.#session.queue.inflightBytes / Math.max(1, size)
    const bytesMax = UNHELD_BYTES_MAX / (this.#declaration().part?.count ?? 1)
    return size * itemBytes >= bytesMax && (size - this.#consumers.heldCount) * itemBytes >= bytesMax
  }

  /** Returns the expired messages that are not being transferred. */
  expired(): Item[] {
    return [...this.values()].filter(
      ({ isLeaving, publication }) => !isLeaving && this.#session.isExpired(publication),
    )
  }

  /** Returns parked messages whose transfer was refused. They take turns, so that those which are always refused delay no others. */
  nextParked(countMax: number): Item[] {
    const parked = [...this.values()].filter(
      ({ isParked, isLeaving, position }) => isParked && !isLeaving && position >= this.#parkedFrom,
    )
    this.#parkedFrom = parked[countMax]?.position ?? 0
    return parked.slice(0, countMax)
  }
}

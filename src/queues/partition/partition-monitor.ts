/** Reports on one open partition for the admin API and metrics: its counters, consumers and first messages. */
import type { QueueCounters, QueueMessage, QueuePause, QueueStatus } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { sumCounters } from '../../../core/queues/queue-partitions.ts'
import { originOf } from './dead-letter.ts'
import type { Item, QueueConsumers } from './queue-consumers.ts'
import type { QueueReaders } from './queue-readers.ts'
import type { QueueSession } from './queue-session.ts'

interface DispatcherState {
  readonly items: { readonly oldest: Item | undefined; values(): IteratorObject<Item> }
  readonly unheldItems: () => Iterable<Item>
  readonly consumers: QueueConsumers
  readonly readers: QueueReaders
  readonly pause: () => QueuePause | undefined
}

export class PartitionMonitor {
  readonly #session: QueueSession
  readonly #totals: QueueCounters
  readonly #state: DispatcherState
  readonly #counts = sumCounters([])
  /** Last known enqueue time of the oldest message; initially the time the partition was opened. */
  #oldestUs: number

  constructor(session: QueueSession, totals: QueueCounters, state: DispatcherState) {
    this.#session = session
    this.#totals = totals
    this.#state = state
    this.#oldestUs = session.times.nowUs
  }

  status(): Omit<QueueStatus, 'name' | 'partition' | 'nodeId' | 'isRouted' | 'revision'> {
    const { queue, droppedCount } = this.#session
    let [again, parked] = [0, 0]
    for (const { isDue, isParked, oversize } of this.#state.unheldItems()) {
      if (isParked) parked++
      else if (isDue || oversize !== undefined) again++
    }
    return {
      oldestMs: queue.size === 0 ? undefined : this.#oldestMs(),
      paused: this.#state.pause(),
      messages: queue.size,
      bytes: queue.byteCount,
      inflight: this.#state.consumers.heldCount,
      again,
      parked,
      consumers: [
        ...this.#state.consumers.all.map(({ consumer: { clientId, nodeId }, held, isSilent }) => {
          return { clientId, nodeId, inflight: held.size, isSilent, isReader: false }
        }),
        ...this.#state.readers.list().map(({ consumer: { clientId, nodeId }, unacknowledgedCount }) => {
          return { clientId, nodeId, inflight: unacknowledgedCount, isSilent: false, isReader: true }
        }),
      ],
      ...this.#counts,
      dropped: this.#counts.dropped + droppedCount,
    }
  }

  /** Returns up to `messagesMax` of the oldest messages that are in memory, without removing them. */
  peek(messagesMax: number): readonly QueueMessage[] {
    const tried = Array.from(this.#state.items.values().take(messagesMax), item => {
      const { position, attempt, publication } = item
      const state = this.#stateOf(item)
      return { position, attempts: item.holder || item.isParked ? attempt : attempt - 1, state, publication }
    })
    const waiting = this.#session.queue.waitingFrom(0, messagesMax).flatMap(({ position, publication }) => {
      if (publication === undefined) return []
      return [{ position, attempts: 0, state: 'waiting' as const, publication }]
    })
    const first = [...tried, ...waiting].sort((a, b) => a.position - b.position).slice(0, messagesMax)
    return first.map(message => ({ ...message, deadLetter: originOf(message.publication) }))
  }

  #stateOf({ isParked, holder, attempt, key }: Item): QueueMessage['state'] {
    if (isParked) return 'parked'
    if (holder !== undefined) return 'under-way'
    return attempt === 1 && key !== undefined ? 'waiting' : 'again'
  }

  /** Returns the oldest message's age. Uses `#oldestUs` if that message is only on disk, or `times.of` has no time for it. */
  #oldestMs(): number {
    const { queue, times } = this.#session
    const tried = this.#state.items.oldest
    const { position = 0, publication } = tried ?? queue.waitingFrom(0, 1)[0] ?? {}
    if (publication !== undefined && position < queue.firstStored)
      this.#oldestUs = times.of(position, publication) ?? this.#oldestUs
    return Math.max(0, Math.round((times.nowUs - this.#oldestUs) / 1000))
  }

  count(what: keyof QueueCounters, count = 1): void {
    this.#counts[what] += count
    this.#totals[what] += count
  }

  /** Counts a message that a consumer has finished, and reports its receipt unless it was on disk only. */
  countDone(publication: Publication | undefined): void {
    const { clientId, services } = this.#session
    this.count('done')
    if (publication !== undefined) services.receipts?.acknowledged(clientId, publication, 0)
  }

  /** Updates the node's totals with the messages that the session has dropped for lack of space. */
  countDrops(): void {
    this.#totals.dropped += this.#session.droppedCount - this.#session.countedDrops
    this.#session.countedDrops = this.#session.droppedCount
  }
}

/**
 * Indexes one peer's outbox by publisher, so that a migrating publisher's pending forwards can be found.
 *
 * The newest records are indexed in memory. Once there are `SEGMENT_RECORDS` of them, they become a segment of the journal's index, so
 * memory grows with neither the records nor their publishers. Records with an empty `publisher` are counted but not indexed. The forwarder
 * leaves it empty for shared subscriptions, which are unordered.
 */
import type { ClientId, NodeId } from '../../core/ids.ts'
import type { OutboxIndex } from '../../core/ports/storage/outbox-journal.ts'
import type { MessageId } from '../../core/publication.ts'

const SEGMENT_RECORDS = 16_384
/** Beyond it, a returning publisher's pending forwards may be queued a second time, and their receivers drop the duplicates. */
const DEPARTED_PUBLISHERS_MAX = 16_384

interface Entries {
  readonly positions: Set<number>
  lastId: MessageId | undefined
}

interface Segment {
  /** The highest position that it covers. */
  readonly last: number
  /** Its records that are still in the outbox. */
  count: number
}

export class OutboxPublishers {
  readonly #nodeId: NodeId
  readonly #index: OutboxIndex
  /** Oldest first. */
  readonly #segments: Segment[] = []
  /** The records after the last segment. A publisher has an entry exactly while one of them names it. */
  #newest = new Map<ClientId, Entries>()
  #newestCount = 0
  /** The last id that migrated with each publisher. Kept only while there are segments, which have no ids. */
  readonly #departed = new Map<ClientId, MessageId | undefined>()

  constructor(nodeId: NodeId, index: OutboxIndex) {
    this.#nodeId = nodeId
    this.#index = index
  }

  add(publisher: ClientId, position: number, id: MessageId | undefined): void {
    const entries = this.#newest.get(publisher)
    if (entries !== undefined) {
      entries.positions.add(position)
      entries.lastId = id
    } else if (publisher !== '') {
      this.#newest.set(publisher, { positions: new Set([position]), lastId: id })
    }
    if (++this.#newestCount === SEGMENT_RECORDS) this.#writeSegment(position)
  }

  #writeSegment(last: number): void {
    const positions = this.#newest
      .entries()
      .map(([publisher, entries]) => [publisher, entries.positions] as const)
    this.#index.put(this.#nodeId, last, positions)
    this.#segments.push({ last, count: this.#newestCount })
    this.#newest = new Map()
    this.#newestCount = 0
  }

  remove(publisher: ClientId, position: number): void {
    for (let at = 0; at < this.#segments.length; at++)
      if (position <= (this.#segments[at] as Segment).last) return this.#removeFromSegment(at)
    this.#newestCount--
    const positions = this.#newest.get(publisher)?.positions
    if (positions?.delete(position) === true && positions.size === 0) this.#newest.delete(publisher)
  }

  #removeFromSegment(at: number): void {
    const segment = this.#segments[at] as Segment
    if (--segment.count > 0) return
    this.#segments.splice(at, 1)
    this.#index.delete(this.#nodeId, segment.last)
    if (this.#segments.length === 0) this.#departed.clear()
  }

  /** False only if the outbox holds no record of the publisher. */
  mayHave(publisher: ClientId): boolean {
    return this.#segments.length > 0 || this.#newest.has(publisher)
  }

  /** Returns the publisher to pass to `remove` for a record that cannot be read. Slow. */
  at(position: number): ClientId {
    return [...this.#newest].find(([, { positions }]) => positions.has(position))?.[0] ?? ''
  }

  /** Returns the id of the publisher's last record, if it is among the newest or has migrated with the publisher. */
  lastIdOf(publisher: ClientId): MessageId | undefined {
    return this.#newest.get(publisher)?.lastId ?? this.#departed.get(publisher)
  }

  /** Records that the publisher's records up to this id have been read for its migration. */
  noteDeparture(publisher: ClientId, lastId: MessageId | undefined): void {
    if (this.#segments.length === 0) return
    if (this.#departed.size >= DEPARTED_PUBLISHERS_MAX) this.#departed.clear()
    this.#departed.set(publisher, lastId)
  }

  /** Yields the positions of the publisher's records in order, in parts. Those from segments may have been removed, or be another's. */
  async *positionsOf(publisher: ClientId): AsyncIterable<readonly number[]> {
    const newest = this.#newest.get(publisher)?.positions ?? []
    const lastSegment = this.#segments.at(-1)
    if (lastSegment !== undefined) yield* this.#index.find(this.#nodeId, publisher, lastSegment.last)
    yield [...newest]
  }
}

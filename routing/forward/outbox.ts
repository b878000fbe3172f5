/**
 * Bookkeeping for one peer's on-disk outbox: its size and how much has been read back. The journal holds the records.
 *
 * Invariant: `count` and `byteCount` describe the journal with every appended change applied, and `unreadCount` records
 * follow `readUpTo`.
 */
import type { ClientId, NodeId } from '../../core/ids.ts'
import type { OutboxJournal, OutboxRecord } from '../../core/ports/storage/outbox-journal.ts'
import { idOf } from '../wire/forward-codec.ts'
import { OutboxPublishers } from './outbox-publishers.ts'

/** Limits on one read of a publisher's records. */
const LOOKUP_RECORDS_MAX = 500
const LOOKUP_BYTES_MAX = 1024 * 1024

export class Outbox {
  /** Position of the newest record. */
  last = 0
  readonly #nodeId: NodeId
  readonly #journal: OutboxJournal
  readonly publishers: OutboxPublishers
  count = 0
  byteCount = 0
  unreadCount = 0
  #readUpTo = 0
  /** All records up to this outbox position are committed to the journal. */
  #committed = 0
  /** The uncommitted record that `onCommitted` waits for next, and the journal sequence that commits it. */
  #awaited: { readonly position: number; readonly sequence: number } | undefined
  #lastSequence = 0
  /** The size of the largest record since the outbox was last empty. */
  #frameBytesMax = 0
  /** The gaps between restored records, which were deleted out of order: the position before each, and the one after. */
  readonly #gaps = new Map<number, number>()

  constructor(nodeId: NodeId, journal: OutboxJournal) {
    this.#nodeId = nodeId
    this.#journal = journal
    this.publishers = new OutboxPublishers(nodeId, journal.index)
  }

  /** Registers a record that an earlier incarnation of this node stored. Must be called in position order. */
  restore({ position, publisher, frame }: OutboxRecord): void {
    if (this.count === 0) this.#readUpTo = position - 1
    else if (position > this.last + 1) this.#gaps.set(this.last, position)
    this.last = this.#committed = position
    this.publishers.add(publisher, position, idOf(frame))
    this.#counted(frame.length)
  }

  /** Appends an unread record. Returns the journal sequence to await. */
  add(frame: Uint8Array, expiresAtMs: number | undefined, publisher: ClientId): number {
    const position = ++this.last
    const sequence = this.#journal.put(this.#nodeId, { position, expiresAtMs, publisher, frame })
    this.publishers.add(publisher, position, idOf(frame))
    this.#lastSequence = sequence
    this.#awaited ??= { position, sequence }
    this.#counted(frame.length)
    return sequence
  }

  #counted(bytes: number): void {
    this.#frameBytesMax = this.count === 0 ? bytes : Math.max(this.#frameBytesMax, bytes)
    this.count++
    this.unreadCount++
    this.byteCount += bytes
  }

  /** Marks the next record, at `position`, as read into memory. */
  taken(position: number): void {
    if (this.#gaps.size > 0) this.#gaps.delete(this.#readUpTo)
    this.#readUpTo = position
    this.unreadCount--
  }

  remove(position: number, bytes: number, publisher: ClientId): void {
    this.#journal.delete(this.#nodeId, position)
    this.publishers.remove(publisher, position)
    this.count--
    // The size of a lost record is unknown.
    this.byteCount = this.count === 0 ? 0 : this.byteCount - bytes
  }

  onCommitted(upTo: number): void {
    if (this.#awaited === undefined || this.#awaited.sequence > upTo) return
    this.#committed = this.#awaited.position
    if (this.#lastSequence <= upTo) this.#committed = this.last
    this.#awaited =
      this.#committed < this.last ? { position: this.last, sequence: this.#lastSequence } : undefined
  }

  get hasUncommitted(): boolean {
    return this.#awaited !== undefined
  }

  get hasReadable(): boolean {
    return this.unreadCount > 0 && this.#readUpTo < this.#committed
  }

  /** Returns the position of the first unread record after `position`. */
  #unreadAfter(position: number): number {
    const last = Math.max(position, this.#readUpTo)
    return this.#gaps.get(last) ?? last + 1
  }

  /**
   * Yields the unread, committed records in order. It ends after a missing record has been restored.
   * A lost one is yielded as empty and expired.
   */
  async *read(): AsyncIterable<OutboxRecord> {
    const upTo = this.#committed
    let last = 0
    for await (const record of this.#journal.read(this.#nodeId, this.#readUpTo + 1)) {
      if (record.position > Math.min(upTo, this.#unreadAfter(last))) break
      // Skip a record that `taken` has marked meanwhile, or one in a gap whose deletion is not committed yet.
      if (record.position < this.#unreadAfter(last)) continue
      last = record.position
      yield record
    }
    const position = this.#unreadAfter(last)
    if (position > upTo || (await this.#journal.recover(this.#nodeId, position))) return
    yield {
      position,
      expiresAtMs: -Infinity,
      publisher: this.publishers.at(position),
      frame: new Uint8Array(0),
    }
  }

  /** Yields the publisher's committed records in order, including those already read into memory. */
  async *readOf(publisher: ClientId): AsyncIterable<OutboxRecord> {
    const step = Math.min(LOOKUP_RECORDS_MAX, Math.ceil(LOOKUP_BYTES_MAX / this.#frameBytesMax))
    let last: OutboxRecord | undefined
    for await (const positions of this.publishers.positionsOf(publisher))
      for (let from = 0; from < positions.length; from += step)
        for (const record of await this.#journal.get(this.#nodeId, positions.slice(from, from + step)))
          if (record.publisher === publisher) yield (last = record)
    if (last !== undefined) this.publishers.noteDeparture(publisher, idOf(last.frame))
  }
}

/**
 * Bookkeeping for one peer's on-disk outbox: its size and how much has been read back. The journal holds the records.
 *
 * Invariant: `count` and `byteCount` describe the journal with every appended change applied, and `unreadCount` records
 * follow `readUpTo`.
 */
import { PositionSet } from '../../core/collections/position-set.ts'
import type { BacklogAccess, ExpirySweeper } from '../../core/expiry/expiry-sweeper.ts'
import type { ClientId, NodeId } from '../../core/ids.ts'
import type { OutboxJournal, OutboxRecord } from '../../core/ports/storage/outbox-journal.ts'
import { idOf } from '../wire/forward-codec.ts'
import { OutboxPublishers } from './outbox-publishers.ts'

/** Limits on one read of a publisher's records. */
const LOOKUP_RECORDS_MAX = 500
const LOOKUP_BYTES_MAX = 1024 * 1024

export type OutboxSweeper = ExpirySweeper<Outbox, OutboxRecord>

/** Lets an `ExpirySweeper` remove the expired records of outboxes. */
export function outboxBacklogs(maySweep: () => boolean): BacklogAccess<Outbox, OutboxRecord> {
  return {
    maySweep,
    firstFrom: (outbox, start) => outbox.firstFrom(start),
    read: (outbox, start, max) => outbox.page(start, max),
    drop: (outbox, expired) => outbox.onExpired(expired),
  }
}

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
  readonly #positions = new PositionSet()
  readonly #sweeper: OutboxSweeper | undefined
  /** Receives the records that the sweep has found expired. They may have been read into memory or removed meanwhile. */
  onExpired: (records: readonly OutboxRecord[]) => void = () => undefined

  constructor(nodeId: NodeId, journal: OutboxJournal, sweeper?: OutboxSweeper) {
    this.#sweeper = sweeper
    this.#nodeId = nodeId
    this.#journal = journal
    this.publishers = new OutboxPublishers(nodeId, journal.index)
  }

  /** Registers a record that an earlier incarnation of this node stored. Must be called in position order. */
  restore({ position, expiresAtMs, publisher, frame }: OutboxRecord): void {
    if (this.count === 0) this.#readUpTo = position - 1
    this.last = this.#committed = position
    this.publishers.add(publisher, position, idOf(frame))
    this.#counted(position, expiresAtMs, frame.length)
  }

  /** Appends an unread record. Returns the journal sequence to await. */
  add(frame: Uint8Array, expiresAtMs: number | undefined, publisher: ClientId): number {
    const position = ++this.last
    const sequence = this.#journal.put(this.#nodeId, { position, expiresAtMs, publisher, frame })
    this.publishers.add(publisher, position, idOf(frame))
    this.#lastSequence = sequence
    this.#awaited ??= { position, sequence }
    this.#counted(position, expiresAtMs, frame.length)
    return sequence
  }

  #counted(position: number, expiresAtMs: number | undefined, bytes: number): void {
    this.#positions.add(position)
    this.watchExpiry(position, expiresAtMs)
    this.#frameBytesMax = this.count === 0 ? bytes : Math.max(this.#frameBytesMax, bytes)
    this.count++
    this.unreadCount++
    this.byteCount += bytes
  }

  /** Has the record passed to `onExpired` once it has expired. `add` and `restore` do that themselves. */
  watchExpiry(position: number, expiresAtMs: number | undefined): void {
    if (expiresAtMs !== undefined) this.#sweeper?.add(this, position, expiresAtMs)
  }

  /** See `ExpirySweeper.isMakingRoom`. */
  isMakingRoom(): boolean {
    return this.#sweeper?.isMakingRoom(this) === true
  }

  /** Returns the first position of a record from `start` on, or Infinity. */
  firstFrom(start: number): number {
    return this.#positions.firstFrom(start)
  }

  isUnread(position: number): boolean {
    return position > this.#readUpTo && this.#positions.has(position)
  }

  /** Returns up to `count` committed records from `start` on, without marking them as read. */
  page(start: number, count: number): Promise<readonly OutboxRecord[]> {
    const step = Math.min(count, Math.ceil(LOOKUP_BYTES_MAX / this.#frameBytesMax))
    const positions: number[] = []
    for (
      let at = this.firstFrom(start);
      at < Infinity && positions.length < step;
      at = this.firstFrom(at + 1)
    )
      positions.push(at)
    return this.#journal.get(this.#nodeId, positions)
  }

  /** Marks the next record, at `position`, as read into memory. */
  taken(position: number): void {
    this.#readUpTo = position
    this.unreadCount--
  }

  remove(position: number, bytes: number, publisher: ClientId): void {
    if (position > this.#readUpTo) this.unreadCount--
    this.#positions.delete(position)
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
    return this.unreadCount > 0 && this.#unreadAfter(0) <= this.#committed
  }

  /** Returns the position of the first unread record after `position`. */
  #unreadAfter(position: number): number {
    return this.firstFrom(Math.max(position, this.#readUpTo) + 1)
  }

  /**
   * Yields the unread, committed records in order. It ends after a missing record has been restored.
   * A lost one is yielded as empty and expired.
   */
  async *read(): AsyncIterable<OutboxRecord> {
    const upTo = this.#committed
    let last = 0
    for await (const record of this.#journal.read(this.#nodeId, Math.min(this.#unreadAfter(0), upTo))) {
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

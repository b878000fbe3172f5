import type { MessageId } from '../../core/publication.ts'
import type { ClientId } from '../../core/ids.ts'
import type {
  OrphanSet,
  FilterSource,
  KnownRecord,
  ReceivedRecord,
  QueuedRecord,
  SessionJournal,
  SessionPart,
  SessionRecord,
  StagedOrigin,
  StoredQueueEntry,
  StoredSession,
  SubscriptionRecord,
  WillRecord,
} from '../../core/ports/storage/session-journal.ts'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import { DeletedQueues } from './deleted-queues.ts'
import type { JournalWriter } from './journal-writer.ts'
import { pagesOf } from './pages.ts'
import { StoreSharedPayloads } from './payloads/store-shared-payloads.ts'
import { QueueRows } from './queue-rows.ts'
import { corrupt } from './record-seal.ts'
import {
  clientPrefix,
  knownKey,
  receivedKey,
  sessionKey,
  SESSIONS_PREFIX,
  type Slot,
  willKey,
} from './session-keys.ts'
import {
  encodeKnown,
  encodeReceived,
  encodeSession,
  encodeWill,
  isTombstone,
} from './session-record-codec.ts'
import { SessionLoader, type LoadedSession } from './session-loader.ts'
import { RowsByClient, SessionRows } from './session-rows.ts'
import { StoredOrphans } from './stored-orphans.ts'
import { StoreWatermarkArchive } from './store-watermark-archive.ts'

/**
 * The session journal in the local store, with one row per session, message and so on (session-keys.ts).
 *
 * It indexes each session's keys in memory (session-rows.ts), so deleting a session needs no reads. That costs memory for each subscription
 * (see `shareFilters`) and for each gap in a queue's positions.
 * Invariant: the index equals the store's keys once every appended batch is applied, provided that `load` finished
 * before the first change.
 *
 * A message queued for many sessions has a row for each. Unless it is small, those rows share its payload (`payloads`).
 */
export class StoreSessionJournal implements SessionJournal {
  readonly watermarks: StoreWatermarkArchive
  readonly payloads: StoreSharedPayloads
  readonly #writer: JournalWriter
  readonly #queues: QueueRows
  readonly #deleted: DeletedQueues
  readonly #rows: RowsByClient
  readonly #staged = new Map<ClientId, SessionRows>()
  /** By client id, the key slots (see `Slot`) that hold orphaned shared-subscription messages or a tombstone. */
  readonly #endedSlots = new Map<ClientId, Set<Slot>>()

  /** `secret`: 32 random bits, so that clients cannot choose ids whose hashes collide. */
  constructor(writer: JournalWriter, secret = 0) {
    this.#rows = new RowsByClient(secret)
    this.#writer = writer
    this.watermarks = new StoreWatermarkArchive(writer)
    this.payloads = new StoreSharedPayloads(writer)
    this.#queues = new QueueRows(writer, this.payloads)
    this.#deleted = new DeletedQueues(writer, this.payloads, rows => this.#releaseSlot(rows))
  }

  get appended(): number {
    return this.#writer.appended
  }

  get committed(): number {
    return this.#writer.committed
  }

  onCommitted(listener: (upTo: number) => void): void {
    this.#writer.onCommitted(listener)
  }

  atomically(change: () => void): void {
    this.#writer.atomically(change)
  }

  get isBacklogged(): boolean {
    return this.#writer.isBacklogged
  }

  putSession(record: SessionRecord): number {
    const key = sessionKey(this.#add(record.clientId).prefix)
    return this.#writer.put(key, encodeSession(key, record))
  }

  putDisconnectTime(record: SessionRecord): void {
    const key = sessionKey(this.#add(record.clientId).prefix)
    this.#writer.updateLazily(key, encodeSession(key, record))
  }

  deleteSession(clientId: ClientId): number {
    const rows = this.#rows.get(clientId)
    if (rows === undefined) return this.appended
    this.#rows.delete(clientId)
    return this.#writeEnd(clientId, () => this.#deleteRows(rows))
  }

  deleteLeftovers(): void {
    this.payloads.deleteUnused()
    this.#deleted.resume()
  }

  /** Writes the batch that ends or replaces the client's active session, and deletes that session's archived watermarks with it. */
  #writeEnd(clientId: ClientId, change: () => void): number {
    this.#writer.atomically(() => {
      change()
      this.watermarks.delete(clientId)
    })
    return this.appended
  }

  #deleteRows(rows: SessionRows): void {
    if (this.#deleted.delete(rows)) this.#holdSlot(rows)
  }

  shareFilters(clientId: ClientId, source: FilterSource): void {
    const rows = this.#rows.get(clientId)
    if (rows === undefined) return
    rows.subscriptions.share(source)
    this.#rows.setCompact(clientId, rows)
  }

  unshareFilters(clientId: ClientId, source: FilterSource): void {
    this.#rows.get(clientId)?.subscriptions.unshare(source)
  }

  /** Staged sessions come first, so that one that is activated meanwhile is not missed. */
  *convertSubscriptions(): Generator<void, void> {
    for (const rows of this.#staged.values()) {
      if (!rows.subscriptions.isConvertible) continue
      this.#writeSubscriptions(rows.subscriptions.convert(rows.prefix))
      yield
    }
    for (const [clientId, rows] of this.#rows.convertible()) {
      this.#writeSubscriptions(rows.subscriptions.convert(rows.prefix))
      this.#rows.setCompact(clientId, rows)
      yield
    }
  }

  endWithOrphans(record: SessionRecord, excluded: readonly number[]): OrphanSet {
    const { clientId } = record
    const rows = this.#existing(clientId)
    const left = new SessionRows(clientId, rows.slot)
    const key = sessionKey(rows.prefix)
    const put = { type: 'put', key, value: encodeSession(key, record, { isOver: true }) } as const
    this.#writeEnd(clientId, () => {
      this.#writer.write([put, ...rows.deletesBesideQueue()])
      for (const position of excluded) this.#queues.delete(rows, position)
    })
    left.positions = rows.positions
    this.#rows.delete(clientId)
    this.payloads.releaseAll(rows, left)
    return this.#addOrphanSet(left)
  }

  newOrphanSet(record: SessionRecord): OrphanSet {
    const rows = new SessionRows(record.clientId, this.#freeSlot(record.clientId))
    const key = sessionKey(rows.prefix)
    this.#writer.put(key, encodeSession(key, record, { isOver: true }))
    return this.#addOrphanSet(rows)
  }

  #addOrphanSet(rows: SessionRows): OrphanSet {
    this.#holdSlot(rows)
    const deleteRows = (): void => {
      this.#releaseSlot(rows)
      this.#writer.atomically(() => this.#deleteRows(rows))
    }
    return new StoredOrphans(rows, {
      writer: this.#writer,
      queues: this.#queues,
      payloads: this.payloads,
      deleteRows,
    })
  }

  #holdSlot({ clientId, slot }: SessionRows): void {
    this.#endedSlots.getOrInsertComputed(clientId, () => new Set()).add(slot)
  }

  #releaseSlot({ clientId, slot }: SessionRows): void {
    const slots = this.#endedSlots.get(clientId)
    if (slots?.delete(slot) === true && slots.size === 0) this.#endedSlots.delete(clientId)
  }

  putSubscription(clientId: ClientId, subscription: SubscriptionRecord): number {
    const rows = this.#existing(clientId)
    return this.#writeSubscriptions(rows.subscriptions.change(rows.prefix, subscription.filter, subscription))
  }

  deleteSubscription(clientId: ClientId, filter: string): number {
    const rows = this.#existingOrEmpty(clientId)
    return this.#writeSubscriptions(rows.subscriptions.change(rows.prefix, filter, undefined))
  }

  #writeSubscriptions(batch: readonly StoreOperation[]): number {
    return batch.length === 0 ? this.appended : this.#writer.write(batch)
  }

  enqueue(clientId: ClientId, message: QueuedRecord, maySplit = false): number {
    return this.#queues.put(this.#existing(clientId), message, maySplit)
  }

  dequeue(clientId: ClientId, position: number): number {
    return this.#queues.delete(this.#existingOrEmpty(clientId), position)
  }

  dequeueLazily(clientId: ClientId, position: number): void {
    this.#queues.deleteLazily(this.#existingOrEmpty(clientId), position)
  }

  readQueue(clientId: ClientId, position: number, max: number): Promise<readonly StoredQueueEntry[]> {
    const prefix = this.#rows.get(clientId)?.prefix
    return prefix === undefined ? Promise.resolve([]) : this.#queues.read(prefix, position, max)
  }

  async recoverQueued(clientId: ClientId, position: number): Promise<boolean> {
    const rows = this.#rows.get(clientId)
    if (rows?.positions?.has(position) !== true) return false
    const isNeeded = (): boolean =>
      this.#rows.peek(clientId) === rows && rows.positions?.has(position) === true
    return this.payloads.recover(rows, position, isNeeded)
  }

  release(clientId: ClientId, position: number): number {
    const rows = this.#existing(clientId)
    if (rows.positions?.has(position) !== true) return this.appended
    return this.#queues.putReleased(rows, position)
  }

  putReceived(clientId: ClientId, packetId: number, id: MessageId | undefined): number {
    return this.#putReceived(this.#existing(clientId), { packetId, id })
  }

  #putReceived(rows: SessionRows, { packetId, ...received }: ReceivedRecord): number {
    rows.addReceived(packetId)
    const key = receivedKey(rows.prefix, packetId)
    return this.#writer.put(key, encodeReceived(key, received))
  }

  deleteReceived(clientId: ClientId, packetId: number): number {
    const rows = this.#rows.get(clientId)
    rows?.received?.delete(packetId)
    return this.#writer.delete(receivedKey(rows?.prefix ?? clientPrefix(clientId), packetId))
  }

  putKnown(clientId: ClientId, known: KnownRecord): number {
    return this.#putKnown(this.#existing(clientId), known)
  }

  #putKnown(rows: SessionRows, { id }: KnownRecord): number {
    const key = knownKey(rows.prefix, id)
    rows.addKnown(key)
    for (const evicted of rows.evictKnown()) this.#writer.delete(evicted)
    return this.#writer.put(key, encodeKnown(key))
  }

  deleteKnown(clientId: ClientId): number {
    const rows = this.#rows.peek(clientId)
    if (rows?.known === undefined) return this.appended
    const batch = Array.from(rows.known, key => ({ type: 'del', key }) as const)
    rows.known = undefined
    return this.#writer.write(batch)
  }

  putWill(clientId: ClientId, will: WillRecord): number {
    return this.#putWill(this.#existing(clientId), will)
  }

  #putWill(rows: SessionRows, will: WillRecord): number {
    rows.hasWill = true
    const key = willKey(rows.prefix)
    return this.#writer.put(key, encodeWill(key, will))
  }

  /** Writes nothing if there is no will, which is the common case. */
  deleteWill(clientId: ClientId): number {
    const rows = this.#rows.peek(clientId)
    if (rows?.hasWill !== true) return this.appended
    rows.hasWill = false
    return this.#writer.delete(willKey(rows.prefix))
  }

  beginStaged(record: SessionRecord, origin: StagedOrigin): number {
    const { clientId } = record
    this.#writer.atomically(() => {
      this.discardStaged(clientId)
      this.#staged.set(clientId, new SessionRows(clientId, this.#freeSlot(clientId)))
      this.updateStaged(record, origin)
    })
    return this.appended
  }

  updateStaged(record: SessionRecord, origin: StagedOrigin): number {
    const key = sessionKey(this.#stagedRows(record.clientId).prefix)
    return this.#writer.put(key, encodeSession(key, record, { staged: origin }))
  }

  #stagedRows(clientId: ClientId): SessionRows {
    const rows = this.#staged.get(clientId)
    if (rows === undefined) throw new Error(`no session ${JSON.stringify(clientId)} is staged in the journal`)
    return rows
  }

  stage(clientId: ClientId, parts: readonly SessionPart[]): number {
    const rows = this.#stagedRows(clientId)
    const subscriptions: SubscriptionRecord[] = []
    for (const part of parts) {
      if (part.type === 'subscription') subscriptions.push(part.subscription)
      else this.#stagePart(rows, part)
    }
    return this.#writeSubscriptions(rows.subscriptions.putAll(rows.prefix, subscriptions))
  }

  #stagePart(rows: SessionRows, part: Exclude<SessionPart, { type: 'subscription' }>): number {
    switch (part.type) {
      case 'received':
        return this.#putReceived(rows, { packetId: part.packetId, id: part.id, isFromElsewhere: true })
      case 'will':
        return this.#putWill(rows, part.will)
      case 'known':
        return this.#putKnown(rows, part)
      case 'pending-forward':
        return this.appended
      case 'entry':
        if (!('isReleased' in part.entry)) return this.#queues.put(rows, part.entry)
        rows.addPosition(part.entry.position)
        return this.#queues.putReleased(rows, part.entry.position)
    }
  }

  discardStaged(clientId: ClientId): number {
    const rows = this.#staged.get(clientId)
    if (rows === undefined) return this.appended
    this.#staged.delete(clientId)
    this.#writer.atomically(() => this.#deleteRows(rows))
    return this.appended
  }

  restageOnActiveQueue(clientId: ClientId): void {
    this.discardStaged(clientId)
    const active = this.#existing(clientId)
    const rows = new SessionRows(clientId, active.slot)
    rows.positions = active.positions
    active.positions = undefined
    this.#rows.delete(clientId)
    this.#staged.set(clientId, rows)
    this.#writer.write(active.deletes())
    this.payloads.releaseAll(active, rows)
  }

  activateStaged(record: SessionRecord): number {
    const { clientId } = record
    const staged = this.#stagedRows(clientId)
    const replaced = this.#rows.get(clientId)
    this.#staged.delete(clientId)
    this.#rows.set(clientId, staged)
    const key = sessionKey(staged.prefix)
    return this.#writeEnd(clientId, () => {
      if (replaced !== undefined) this.#deleteRows(replaced)
      this.#writer.put(key, encodeSession(key, record))
    })
  }

  async load(take: (stored: StoredSession) => void, queuedMax = Infinity, keepsLists = false): Promise<void> {
    await this.payloads.load()
    const loader = new SessionLoader(
      loaded =>
        isTombstone(loaded.stored) ? this.#registerTombstone(loaded.rows) : take(this.#register(loaded)),
      (rows, row, isNeeded) => this.payloads.restore(rows, row, isNeeded),
      queuedMax,
      keepsLists,
    )
    for await (const page of pagesOf(this.#writer.reader, SESSIONS_PREFIX)) loader.take(page)
    loader.finish()
    await this.watermarks.load()
  }

  #registerTombstone(rows: SessionRows): void {
    this.#holdSlot(rows)
    this.#deleted.restore(rows)
  }

  #register({ stored, rows, isOver }: LoadedSession): StoredSession {
    const { clientId, watermarkGroup } = stored.session
    if (isOver) return { ...stored, orphanSet: this.#addOrphanSet(rows) }
    const place = stored.staged === undefined ? this.#rows : this.#staged
    if (place.has(clientId)) throw corrupt(sessionKey(rows.prefix), 'the session is stored twice')
    if (watermarkGroup !== undefined) this.watermarks.restore(clientId, watermarkGroup)
    if (rows.isPlain && stored.subscriptionList !== undefined)
      this.#rows.addList(clientId, stored.subscriptionList)
    else place.set(clientId, rows)
    return stored
  }

  #add(clientId: ClientId): SessionRows {
    const known = this.#rows.get(clientId)
    if (known !== undefined) return known
    const rows = new SessionRows(clientId, this.#freeSlot(clientId))
    this.#rows.set(clientId, rows)
    return rows
  }

  #existingOrEmpty(clientId: ClientId): SessionRows {
    return this.#rows.get(clientId) ?? new SessionRows(clientId, this.#freeSlot(clientId))
  }

  /** Returns the client's first slot that holds no active session, staged session, orphaned messages or tombstone. */
  #freeSlot(clientId: ClientId): Slot {
    const ended = this.#endedSlots.get(clientId)
    const session = this.#rows.get(clientId)?.slot
    const staged = this.#staged.get(clientId)?.slot
    let slot: Slot = ''
    while (slot === session || slot === staged || ended?.has(slot) === true) slot += '~'
    return slot
  }

  /**
   * Returns the rows of a session that must exist, or throws: a row without its session's record could not be loaded
   * again.
   */
  #existing(clientId: ClientId): SessionRows {
    const rows = this.#rows.get(clientId)
    if (rows === undefined) throw new Error(`no session ${JSON.stringify(clientId)} is in the journal`)
    return rows
  }
}

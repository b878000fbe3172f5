import type { Clock } from '../../../core/ports/clock.ts'
import type { Store, StoreOperation, StorePage } from '../../../core/ports/storage/store.ts'
import { StoreWrapper } from '../sequenced-store.ts'
import { RETAINED_PREFIX } from '../store-retained-journal.ts'
import { ChangeLog, type ChangeLogOptions } from './change-log.ts'
import { PositionRecord } from './position-record.ts'
import { isReplicated } from './replicated-keys.ts'

/** A group of replicated changes: the last operation on each key since the previous group. */
export interface ChangeGroup {
  /** Sequence of the last store batch that the group covers. */
  readonly number: number
  readonly operations: readonly StoreOperation[]
}

/** Receives groups and reports the replicas' progress. */
export interface ReplicationTarget {
  take(group: ChangeGroup): void
  /** Called when the local disk has committed the groups up to this one. */
  onWritten(number: number): void
  /** Batches above this sequence must wait for a replica's confirmation before they commit; Infinity if no group awaits one. */
  readonly confirmed: number
  /**
   * False while a group awaits confirmation, unless a required replica (`ReplicaSetOptions.isRequired`) is overdue. While it is false,
   * changes accumulate for the next group, superseding earlier values.
   */
  readonly takesGroup: boolean
}

/** Causes a local write, and thus an entry in the change log. */
const NO_CHANGE: StoreOperation = { type: 'del', key: 'sequence-marker' }

/**
 * Wraps a node's store so that a batch is committed only once the in-sync replicas, if any, also have its replicated rows.
 *
 * Every write must go through this wrapper, so that its sequences match the underlying store's. Replicas get the last operation
 * on each key, even the delete of a key created in the same group, because a resync may have sent that key in the meantime.
 *
 * A change is passed on without waiting for its local commit, so that all disks sync at the same time. A replica can therefore be ahead of
 * the local disk, but only by changes that are not committed (PROTOCOL 16.15).
 */
export class ReplicatedStore extends StoreWrapper implements Store {
  changeLog: ChangeLog | undefined
  /** Set by `openChangeLog` with `keepsPosition`, which is for a node's own store. */
  position: PositionRecord | undefined
  #target: ReplicationTarget | undefined
  #clock: Pick<Clock, 'defer'> | undefined
  #gathering: Map<string, StoreOperation> | undefined
  /** Sequence of the last batch before the changes now being gathered. */
  #passed = 0
  /** Sequence of the last batch among those changes. */
  #gathered = 0
  /** The numbers of the groups that were passed on and wait for their local commit. */
  readonly #unwritten: number[] = []
  #closed: Promise<void> | undefined

  /** `store` must not have been appended to yet. */
  constructor(store: Store) {
    super(store)
    store.onCommitted(() => this.settle())
    store.onFailed(error => this.markFailed(error))
  }

  /** Call before the first write. Without a change log, every start compares all rows with the replica. */
  async openChangeLog(options: ChangeLogOptions & { readonly keepsPosition?: boolean }): Promise<void> {
    const { store } = this
    if (store.openings === undefined || store.addWriteTrailer === undefined) return
    const log = await ChangeLog.load(store, store.openings, options)
    if (options.keepsPosition === true) this.position = await PositionRecord.load(store, log)
    if (this.appended > 0) throw new Error('a write preceded the change log')
    this.changeLog = log
    store.addWriteTrailer((upTo, group) => {
      // Entries without keys for retained messages would double the cost of small writes, and push useful entries out of the log.
      const isRetainedOnly = !log.hasChanges && group.every(({ key }) => key.startsWith(RETAINED_PREFIX))
      return isRetainedOnly ? [] : this.#withPosition(log.nextEntry(upTo))
    })
    // Records this opening even if the start fails before it writes anything.
    this.append(log.nextEntry(0))
  }

  #withPosition(operations: StoreOperation[]): StoreOperation[] {
    const row = this.position?.takeWrite()
    if (row !== undefined) operations.push(row)
    return operations
  }

  /** Starts replication to `target`; until then, commits wait only for the local disk. Call once. */
  replicateTo(target: ReplicationTarget, clock: Pick<Clock, 'defer'>): void {
    this.#target = target
    this.#clock = clock
  }

  /** Advances `committed`. Call whenever `ReplicationTarget.confirmed` may have changed. */
  settle(): void {
    const { committed } = this.store
    this.#reportWritten()
    if (this.#target?.takesGroup === true) this.#passGathered()
    const passed = this.#gathering === undefined ? committed : this.#passed
    const upTo = Math.min(committed, passed, this.#target?.confirmed ?? committed)
    if (upTo > this.committed && !this.hasFailed) this.markCommitted(upTo)
  }

  /** Passes all changes to the target as one group, even if an earlier group awaits confirmation. */
  pass(): void {
    // A resync gives the replica the position `appended`, which the disk has not recorded if its last write held only retained messages.
    if (this.position !== undefined && this.#isWritable) this.append([NO_CHANGE])
    this.#passGathered()
  }

  #passGathered(): void {
    const operations = this.#gathering
    this.#gathering = undefined
    if (operations === undefined) return
    this.#unwritten.push(this.#gathered)
    this.#target?.take({ number: this.#gathered, operations: [...operations.values()] })
    this.#reportWritten()
  }

  #reportWritten(): void {
    let written: number | undefined
    while ((this.#unwritten[0] ?? Infinity) <= this.store.committed) written = this.#unwritten.shift()
    if (written !== undefined) this.#target?.onWritten(written)
  }

  /** The underlying local store, whose reads do not wait for replicas. */
  get own(): Pick<Store, 'getMany' | 'page' | 'flush'> {
    return this.store
  }

  append(batch: readonly StoreOperation[]): number {
    const replicated = batch.filter(({ key }) => isReplicated(key))
    for (const { key } of replicated) this.changeLog?.note(key)
    const sequence = this.store.append(batch)
    if (this.nextSequence(batch.length) !== sequence) throw new Error('a write bypassed the replicated store')
    if (this.#target === undefined || replicated.length === 0) return sequence
    if (this.#gathering === undefined) {
      this.#gathering = new Map()
      this.#passed = sequence - 1
      // The local write begins at the end of this turn too.
      this.#clock?.defer(() => this.settle(), 'flush')
    }
    this.#gathered = sequence
    for (const operation of replicated) this.#gathering.set(operation.key, operation)
    return sequence
  }

  override async get(key: string): Promise<Uint8Array | undefined> {
    const value = await this.store.get(key)
    if (isReplicated(key)) await this.reach(this.store.committed)
    return value
  }

  override async getMany(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]> {
    const values = await this.store.getMany(keys)
    if (keys.some(isReplicated)) await this.reach(this.store.committed)
    return values
  }

  override async page(from: string, to: string, max: number): Promise<StorePage> {
    const entries = await this.store.page(from, to, max)
    if (isReplicated(from)) await this.reach(this.store.committed)
    return entries
  }

  get #isWritable(): boolean {
    return this.#closed === undefined && !this.hasFailed
  }

  /** Closes without waiting for replicas; unconfirmed batches may be on the local disk only. */
  close(): Promise<void> {
    this.position?.end(this.appended)
    const row = this.position?.takeWrite()
    if (row !== undefined && this.#isWritable) this.append([row])
    this.markClosed()
    this.#closed ??= this.store.close()
    return this.#closed
  }
}

import { randomUUID } from 'node:crypto'
import { resolve } from 'node:path'
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type {
  Store,
  StoreOpenings,
  StoreOperation,
  StorePage,
  WriteTrailer,
} from '../../core/ports/storage/store.ts'
import { SequencedStore } from './sequenced-store.ts'
import { LevelCompaction } from './compaction/level-compaction.ts'
import { SpaceReclaimer, type ReclaimOptions } from './compaction/space-reclaimer.ts'
import { isCorruption, lastOpening, levelReadError, readPage } from './level-database.ts'
import { SalvagingLevel, type SalvageOptions } from './salvage/salvaging-level.ts'
import { WriteCoalescer } from './write-coalescer.ts'

/**
 * When a batch counts as committed.
 * - `always`: when it is on the disk (fsync). Survives power loss.
 * - `batch`: when the operating system has it, so it survives a crash of the process; an fsync is due within
 *   `syncIntervalMs`. A power loss may lose the batches since the last completed fsync; see also the known limit of `LevelStore`.
 * - `never`: as `batch`, but when it reaches the disk is left to the operating system.
 */
export type SyncMode = 'always' | 'batch' | 'never'

export interface SyncOptions {
  readonly sync: SyncMode
  /** Mode `batch` only: maximum ms (> 0) from a write until its fsync is due. A write in progress or a snapshot delays the fsync. */
  readonly syncIntervalMs: number
}

export interface LevelStoreOptions extends SalvageOptions, SyncOptions {
  /** A dedicated directory, created if missing. Only one process can open it at a time. */
  readonly dir: string
  /** If set, the store releases the disk space of deleted rows in the background. */
  readonly reclaim?: ReclaimOptions | undefined
}

/** All rows of a store at one moment. */
export interface StoreSnapshot {
  /** Resumes the writes that `snapshot` paused. Idempotent. */
  resumeWrites(): void
  /** Yields the rows in key order. Call once. */
  pages(): AsyncIterable<StorePage>
  /** Resumes writes and releases the snapshot. Idempotent. */
  close(): Promise<void>
}

/** A line of the property `leveldb.stats` begins with the level, its number of files and their size in MiB. */
const LEVEL_STATS_LINE = /^ +\d+ +\d+ +(\d+) /gm

interface Group {
  readonly operations: StoreOperation[]
  /** Sequence of the last batch in the group. */
  upTo: number
}

/** Deleted to force an fsync when there is nothing to write. The key is never put, so readers see no change. */
const SYNC_KEY = '\0sync'

/** Options in LevelDB's native encodings, which `level` passes on without copying them. */
const PUT = { keyEncoding: 'utf8', valueEncoding: 'buffer', sync: false }
const SYNC_PUT = { ...PUT, sync: true }

/** About a millisecond of work for the reader of a snapshot. */
const SNAPSHOT_PAGE_ROWS = 500

/** A write whose values are larger than this on average does not use a chained batch. */
const CHAINED_ROW_BYTES_MAX = 2048

const READ_AHEAD_BYTES = 256 * 1024
/** A `page` request for at least this many rows counts as part of a scan, and may use the page thread. */
const SCAN_PAGE_ROWS = 2000

/**
 * A `Store` in LevelDB.
 *
 * Group commit: one write is in progress at a time, and batches appended meanwhile form the next group. LevelDB logs
 * groups atomically and in order, as `Store` requires.
 *
 * Known limit: LevelDB's fsync covers only the current log file. After a power loss in mode `batch` or `never`, the
 * previous log can be incomplete if its table file was not finished yet. `open` then reports STORE_CORRUPT if a
 * later log has writes.
 */
export class LevelStore extends SequencedStore implements Store {
  /** Rows returned by `page`; shows whether a starting node makes progress. */
  rowsRead = 0
  readonly openings: StoreOpenings
  readonly files: SalvagingLevel
  readonly #dir: string
  readonly #options: LevelStoreOptions
  readonly #coalescer = new WriteCoalescer()
  #gathering: Group | undefined
  readonly #trailers: WriteTrailer[] = []
  #isWriting = false
  /** The write in progress, or else the last one. */
  #lastWrite: Promise<unknown> | undefined
  /** Snapshots for which writes are paused. */
  readonly #pauses = new Set<object>()
  /** Mode `batch`: set while written data waits for its fsync. */
  #syncTimer: Timer | undefined
  #isSyncDue = false
  readonly #openSnapshots = new Set<object>()
  #reclaimer: SpaceReclaimer | undefined
  #closed: Promise<void> | undefined

  private constructor(files: SalvagingLevel, openings: StoreOpenings, options: LevelStoreOptions) {
    super()
    this.openings = openings
    this.files = files
    this.#dir = resolve(options.dir)
    this.#options = options
  }

  /** Opens or creates the store. Throws `GrapevineError` DATA_DIR_LOCKED, DATA_DIR_UNWRITABLE or STORE_CORRUPT. */
  static async open(options: LevelStoreOptions): Promise<LevelStore> {
    const dir = resolve(options.dir)
    const previous = await lastOpening(dir)
    const files = await SalvagingLevel.open(dir, options)
    const current = (await lastOpening(dir)) ?? randomUUID()
    const openings = { previous: files.isAltered ? undefined : previous, current }
    const store = new LevelStore(files, openings, options)
    if (options.reclaim !== undefined) store.#startReclaiming(options.reclaim)
    return store
  }

  /** Counts the tables, in whole MiB per level. Returns 0 while the store is closed for a salvage. */
  sizeBytes(): number {
    const { database } = this.files
    if (database.status !== 'open') return 0
    const levels = database.getProperty('leveldb.stats').matchAll(LEVEL_STATS_LINE)
    return levels.reduce((bytes, [, mib]) => bytes + Number(mib) * 2 ** 20, 0)
  }

  #startReclaiming({ logger, ...options }: ReclaimOptions): void {
    this.#reclaimer = new SpaceReclaimer({
      clock: this.#options.clock,
      logger: logger.child({ dir: this.#dir }),
      ...options,
      store: new LevelCompaction(this.#dir, this.files, keys => this.#writeMarkers(keys)),
      version: () => this.committed,
      isBlocked: () => this.#openSnapshots.size > 0 || this.hasFailed,
    })
  }

  /** Deletes keys that do not exist. No row changes, so the write has no sequence and no trailer. */
  async #writeMarkers(keys: readonly string[]): Promise<void> {
    this.assertOpen()
    const operations = keys.map((key): StoreOperation => ({ type: 'del', key }))
    await this.#write(operations, true).catch((error: unknown) => this.#retryOrFail(error, operations, true))
  }

  addWriteTrailer(trailer: WriteTrailer): void {
    this.#trailers.push(trailer)
  }

  append(batch: readonly StoreOperation[]): number {
    const sequence = this.nextSequence(batch.length)
    const group = this.#gather()
    for (const operation of batch) group.operations.push(operation)
    group.upTo = sequence
    return sequence
  }

  #gather(): Group {
    if (this.#gathering !== undefined) return this.#gathering
    const group: Group = { operations: [], upTo: this.appended }
    this.#gathering = group
    // Deferred, so that all batches appended in this event-loop turn form one write.
    if (!this.#isWriting) this.#options.clock.defer(() => void this.#writeGroups(), 'flush')
    return group
  }

  /**
   * Writes pending groups until none is left, writes are paused or a write fails. Rejects if a commit listener throws; unhandled, that
   * rejection stops the process.
   */
  async #writeGroups(): Promise<void> {
    if (this.#isWriting) return
    this.#isWriting = true
    for (let group = this.#take(); group !== undefined; group = this.#take()) {
      const operations = this.#coalescer.coalesce(group.operations)
      if (group.operations.length > 0)
        for (const trailer of this.#trailers) operations.push(...trailer(group.upTo, operations))
      if (operations.length > 0 || this.#isSyncDue) {
        const sync = this.#options.sync === 'always' || this.#isSyncDue
        if (sync) this.#cancelSync()
        try {
          await (this.#lastWrite = this.#write(operations, sync))
        } catch (error) {
          if (!(await (this.#lastWrite = this.#retryOrFail(error, operations, sync)))) break
        }
        if (!sync && this.#options.sync === 'batch') this.#startSyncTimer()
      }
      if (group.upTo > this.committed) this.markCommitted(group.upTo)
    }
    this.#isWriting = false
  }

  /** Once a compaction has met a damaged block, LevelDB refuses all writes until it is reopened. Returns false if the store has failed. */
  async #retryOrFail(error: unknown, operations: StoreOperation[], sync: boolean): Promise<boolean> {
    try {
      if (!isCorruption(error)) throw error
      await this.files.salvage()
      await this.#write(operations, sync)
      return true
    } catch (lastError) {
      this.#fail(lastError)
      return false
    }
  }

  async #write(operations: StoreOperation[], sync: boolean): Promise<void> {
    while (this.files.reopened !== undefined) await this.files.reopened
    const [first] = operations
    // LevelDB fsyncs only as part of a write, and `level` skips an empty batch, so an empty group needs a dummy operation.
    if (first === undefined) return this.files.database.del(SYNC_KEY, { sync })
    if (operations.length === 1 && first.type === 'put')
      return this.files.database.put(first.key, first.value, sync ? SYNC_PUT : PUT)
    // A chained batch costs less per row, but keeps a native copy of its rows until a major garbage collection.
    if (valueBytesOf(operations) > operations.length * CHAINED_ROW_BYTES_MAX)
      return this.files.database.batch(operations, { sync })
    const batch = this.files.database.batch()
    for (const operation of operations) {
      if (operation.type === 'put') batch.put(operation.key, operation.value)
      else batch.del(operation.key)
    }
    await batch.write({ sync })
  }

  #take(): Group | undefined {
    if (this.#pauses.size > 0) return undefined
    const group = this.#gathering
    this.#gathering = undefined
    return group
  }

  #startSyncTimer(): void {
    this.#syncTimer ??= this.#options.clock.schedule(this.#options.syncIntervalMs, () => {
      this.#isSyncDue = true
      void this.#sync()
    })
  }

  #cancelSync(): void {
    this.#syncTimer?.cancel()
    this.#syncTimer = undefined
    this.#isSyncDue = false
  }

  /** Ensures that a group, even an empty one, is written next, so that the fsync that is due (`#isSyncDue`) takes place. */
  #sync(): Promise<void> {
    this.#gathering ??= { operations: [], upTo: this.appended }
    return this.#writeGroups()
  }

  #fail(error: unknown): void {
    this.#cancelSync()
    this.#gathering = undefined
    this.markFailed(
      new GrapevineError(
        'STORE_FAILED',
        `writing to the store in ${this.#dir} failed (${errorMessage(error)}); the store accepts no further writes: ` +
          'check free space and the health of the disk, then restart',
        { cause: error },
      ),
    )
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    this.assertOpen()
    try {
      return await this.files.database.get(key)
    } catch (error) {
      throw levelReadError(this.#dir, error)
    }
  }

  getSync(key: string): Uint8Array | undefined {
    this.assertOpen()
    try {
      return this.files.database.getSync(key)
    } catch (error) {
      throw levelReadError(this.#dir, error)
    }
  }

  async getMany(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]> {
    this.assertOpen()
    try {
      return await this.files.database.getMany([...keys])
    } catch (error) {
      throw levelReadError(this.#dir, error)
    }
  }

  async page(from: string, to: string, max: number): Promise<StorePage> {
    this.assertOpen()
    try {
      const page = await (max >= SCAN_PAGE_ROWS
        ? this.files.pageThread.read([from, to, max], this.committed)
        : readPage(this.files.database, from, to, max))
      this.rowsRead += page.length
      return page
    } catch (error) {
      throw levelReadError(this.#dir, error)
    }
  }

  /**
   * Takes a snapshot of everything committed. Once this resolves, nothing is written or committed until the caller resumes writes or the
   * store is closed. The pause allows a consistent snapshot of several stores.
   */
  async snapshot(): Promise<StoreSnapshot> {
    this.assertOpen()
    const pause = {}
    const resumeWrites = (): void => {
      if (this.#pauses.delete(pause)) void this.#writeGroups()
    }
    this.#pauses.add(pause)
    await this.#lastWrite?.catch(() => undefined)
    await this.files.reopened
    const iterator = this.files.database.iterator({ highWaterMarkBytes: READ_AHEAD_BYTES, fillCache: false })
    this.#openSnapshots.add(iterator)
    const nextPage = (): Promise<StorePage> =>
      iterator.nextv(SNAPSHOT_PAGE_ROWS).catch((error: unknown) => {
        throw levelReadError(this.#dir, error)
      })
    return {
      resumeWrites,
      async *pages() {
        for (let page = await nextPage(); page.length > 0; page = await nextPage()) yield page
      },
      close: () => {
        resumeWrites()
        this.#openSnapshots.delete(iterator)
        return iterator.close()
      },
    }
  }

  /** Flushes and closes the store. Resolves even if the store has failed, since `onFailed` has already reported that. */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  async #close(): Promise<void> {
    this.markClosed()
    this.#reclaimer?.stop()
    if (this.#pauses.size > 0) {
      this.#pauses.clear()
      void this.#writeGroups()
    }
    await this.flush().catch(() => undefined)
    if (this.#syncTimer !== undefined && !this.hasFailed) {
      this.#isSyncDue = true
      await this.#sync()
    }
    await this.files.close()
  }
}

function valueBytesOf(operations: readonly StoreOperation[]): number {
  let bytes = 0
  for (const operation of operations) if (operation.type === 'put') bytes += operation.value.length
  return bytes
}

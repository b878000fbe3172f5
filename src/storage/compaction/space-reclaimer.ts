/**
 * Returns the space of deleted and overwritten rows to the file system (PROTOCOL 1.10). LevelDB compacts only as new data arrives, and a
 * full node gets none.
 *
 * A pass divides the store into slices, estimates the garbage in each, and compacts those in which that pays. A compaction needs temporary
 * space for about one slice, whatever the size of the store. It is postponed without that space, because a failed write stops the node.
 */
import { errorMessage } from '../../../core/errors.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { overlapping, type LevelCompaction, type Slice, type TableInfo } from './level-compaction.ts'

export interface ReclaimOptions {
  readonly logger: Logger
  /** `storage.freeBytesMin`. */
  readonly freeBytesMin: number
  /** This process among the workers that share the disk. */
  readonly worker?: { readonly index: number; readonly count: number }
}

interface ReclaimerPorts extends ReclaimOptions {
  readonly clock: Clock
  readonly store: LevelCompaction
  /** Changes with every write. */
  readonly version: () => number
  /** True while a compaction could free nothing, as during a backup, whose snapshot keeps the old files. */
  isBlocked(): boolean
}

const MIB = 1024 * 1024
const STEP_INTERVAL_MS = 2000
const SLICE_BYTES = 32 * MIB
/** LevelDB's size of level 1. A compaction of level 0 may rewrite all of it. */
export const LEVEL_1_BYTES = 10 * MIB
/** If the disk lacks space for all workers to compact at once, they take turns of this length by the wall clock. */
const TURN_MS = 6000
const MARGIN_BYTES = 2 * MIB
/** Reclaiming is urgent below this multiple of `freeBytesMin`, so that garbage is gone before it causes a shortage. */
const URGENT_BELOW = 2
/** A slice is compacted if its garbage reaches both minimums. A step takes no further slice after `stepMs`. */
const RELAXED = { passIntervalMs: 30_000, stepMs: 10, garbageShareMin: 0.5, garbageBytesMin: 16 * MIB }
const URGENT = { passIntervalMs: 4000, stepMs: 500, garbageShareMin: 0.125, garbageBytesMin: MIB }

export class SpaceReclaimer {
  readonly #ports: ReclaimerPorts
  #timer: Timer | undefined
  #isStopped = false
  #pace = RELAXED
  /** The slices that the current pass has yet to examine. */
  #slices: Slice[] = []
  #passAtMs: number
  /** The store's version at the start of the last pass; undefined if another pass is due even without a write. */
  #examinedVersion: number | undefined
  #isPostponed = false

  constructor(ports: ReclaimerPorts) {
    this.#ports = ports
    this.#passAtMs = ports.clock.now()
    this.#schedule()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  get #mayWork(): boolean {
    return !this.#isStopped && !this.#ports.isBlocked()
  }

  #schedule(): void {
    if (this.#isStopped) return
    const { clock } = this.#ports
    // At a multiple of the interval, so that all stores and the clock's periodic tasks share one wake-up.
    const dueMs = (Math.round(clock.now() / STEP_INTERVAL_MS) + 1) * STEP_INTERVAL_MS
    this.#timer = clock.schedule(dueMs - clock.now(), () => void this.#run())
  }

  async #run(): Promise<void> {
    try {
      if (this.#mayWork) await this.#step()
    } catch (error) {
      // The store is closing or being salvaged, or has a fault that its writes and the scrubber report.
      this.#examinedVersion = undefined
      this.#ports.logger.debug('compaction was interrupted; retrying later', {
        event: 'storage.compaction-interrupted',
        error: errorMessage(error),
      })
    }
    this.#schedule()
  }

  async #step(): Promise<void> {
    const { clock, store, freeBytesMin } = this.#ports
    const freeBytes = await store.freeBytes()
    const pace = freeBytes < URGENT_BELOW * freeBytesMin ? URGENT : RELAXED
    if (pace !== this.#pace) this.#examinedVersion = undefined
    this.#pace = pace
    if (this.#slices.length === 0) await this.#beginPassIfDue(freeBytes)
    const endMs = clock.now() + pace.stepMs
    while (this.#mayWork && clock.now() < endMs) {
      const slice = this.#slices.shift()
      if (slice === undefined) return
      await this.#reclaim(slice)
    }
  }

  async #beginPassIfDue(freeBytes: number): Promise<void> {
    const { clock, store, version, freeBytesMin } = this.#ports
    if (version() === this.#examinedVersion || clock.now() - this.#passAtMs < this.#pace.passIntervalMs)
      return
    this.#examinedVersion = version()
    this.#passAtMs = clock.now()
    // Garbage in the log shows only once it is in a table.
    const logBytes = freeBytes < freeBytesMin ? await store.logBytes() : 0
    if (logBytes >= URGENT.garbageBytesMin && (await this.#hasSpaceFor(0))) await store.flushLog()
    this.#slices = slicesOf(store.tables())
  }

  async #reclaim(slice: Slice): Promise<void> {
    const { store, logger } = this.#ports
    const { garbageBytesMin, garbageShareMin } = this.#pace
    const worthwhileBytes = Math.max(garbageBytesMin, garbageShareMin * sizeOf(slice.tables))
    if (sizeOf(slice.tables) < worthwhileBytes || (await this.#garbageIn(slice.tables)) < worthwhileBytes)
      return
    const tables = store.tables()
    const inputs = overlapping(tables, slice)
    const liveBytes = sizeOf(inputs) - (await this.#garbageIn(inputs))
    const outsideBytes = Math.min(LEVEL_1_BYTES, sizeOf(tables) - sizeOf(inputs))
    if (!(await this.#hasSpaceFor(liveBytes + outsideBytes)) || !this.#mayWork) return
    await store.compact(slice)
    this.#isPostponed = false
    const freedBytes = sizeOf(tables) - sizeOf(store.tables())
    // The compaction may have moved garbage into tables that this pass does not know.
    if (freedBytes !== 0) this.#examinedVersion = undefined
    logger.debug('compacted a part of the store', { event: 'storage.compacted', freedBytes })
  }

  async #garbageIn(tables: readonly TableInfo[]): Promise<number> {
    let bytes = 0
    for (const table of tables) bytes += await this.#ports.store.garbageIn(table)
    return bytes
  }

  /** If the space is lacking, logs that and requests another pass. */
  async #hasSpaceFor(outputBytes: number): Promise<boolean> {
    const { clock, store, logger, worker = { index: 0, count: 1 } } = this.#ports
    const neededBytes = Math.ceil(outputBytes + (await store.logBytes()) + MARGIN_BYTES)
    const freeBytes = await store.freeBytes()
    const hasTurn = Math.floor(clock.wallNow() / TURN_MS) % worker.count === worker.index
    if (freeBytes >= neededBytes * (hasTurn ? 1 : worker.count)) return true
    this.#examinedVersion = undefined
    if (!hasTurn) return false
    if (!this.#isPostponed)
      logger.warn(
        'too little free disk space to compact the store and release deleted data: free up disk space',
        {
          event: 'storage.compaction-postponed',
          neededBytes,
          freeBytes,
        },
      )
    this.#isPostponed = true
    return false
  }
}

function slicesOf(all: readonly TableInfo[]): Slice[] {
  const sorted = all.toSorted((a, b) => a.smallest.compare(b.smallest))
  const slices: Slice[] = []
  let tables: TableInfo[] = []
  let largest: Buffer = Buffer.alloc(0)
  for (const [index, table] of sorted.entries()) {
    tables.push(table)
    if (table.largest.compare(largest) > 0) largest = table.largest
    const next = sorted[index + 1]
    if (next !== undefined && sizeOf(tables) < SLICE_BYTES) continue
    slices.push({ from: tables[0]!.smallest, to: next?.smallest ?? largest, tables })
    tables = []
  }
  return slices
}

function sizeOf(tables: readonly TableInfo[]): number {
  return tables.reduce((sum, { size }) => sum + size, 0)
}

/**
 * A log of the retained entries without their payloads, from which a node with many topics loads its index at startup (PROTOCOL 10.4).
 *
 * Every write that changes retained rows also adds a segment with those changes and updates the head, so the checkpoint is current after a
 * crash too. To compact the log, all entries are appended again between the ongoing changes, and the segments before them are deleted.
 *
 * Invariant: if the head names the store's previous opening, its segments yield exactly the entries of the retained rows. A program that
 * does not maintain the checkpoint, such as an older release, makes it stale by opening the store.
 */
import { errorMessage } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { RetainedState } from '../../core/ports/retained.ts'
import type { Store, StoreOperation } from '../../core/ports/storage/store.ts'
import { pagesOf } from './pages.ts'
import { hasValidChecksum } from './record-seal.ts'
import {
  changeBytesMax,
  decodeHead,
  encodeHead,
  encodeSegment,
  replaySegment,
  type CheckpointHead,
  type RetainedChange,
} from './retained-checkpoint-codec.ts'

/** The innermost store, which groups batches into writes. */
export type CheckpointDisk = Required<Pick<Store, 'openings' | 'addWriteTrailer'>>

export const HEAD_KEY = 'retained-index'
const SEGMENT_PREFIX = 'retained-index/'
/** Loading a segment's row takes about as long as loading this many changes. */
const SEGMENT_COST = 4
const TYPICAL_CHANGE_BYTES = 50
/** The log is compacted when loading it costs this many times as much as loading each entry once. */
const COST_RATIO_MAX = 2
/** The steps per write of a compaction on an idle node, and the limit on the size of any of its writes. */
const WRITE_STEPS = 1000
const WRITE_BYTES = 1024 * 1024

export class RetainedCheckpoint {
  readonly #store: Store
  readonly #disk: CheckpointDisk
  readonly #logger: Logger
  readonly #entriesMin: number
  #state: RetainedState | undefined
  /** Changes that wait for their write. The last one has the tag `#notedCount`. */
  readonly #changes: RetainedChange[] = []
  /** Segments `#oldest` to `#end` (exclusive) are stored. Those from `#first` on are the checkpoint, if there is one. */
  #oldest = 0
  #first: number | undefined
  #end = 0
  /** The cost of loading the segments, in changes. */
  #cost = 0
  #notedCount = 0
  #isCompacting = false

  /** No checkpoint is written until the store has `entriesMin` entries. */
  constructor(
    store: Store,
    disk: CheckpointDisk,
    logger: Logger,
    entriesMin: number = limits.retainedLargeStoreEntries,
  ) {
    this.#store = store
    this.#disk = disk
    this.#logger = logger
    this.#entriesMin = entriesMin
  }

  /** Implements `RetainedJournal.loadCheckpoint`. */
  async load(state: RetainedState): Promise<boolean> {
    const head = await this.#verifiedHead()
    if (head === undefined) {
      for await (const page of pagesOf(this.#store, HEAD_KEY))
        this.#store.append(page.map(([key]) => ({ type: 'del', key })))
      return false
    }
    this.#oldest = this.#first = head.first
    this.#end = head.end
    state.reserve(head.bytes / TYPICAL_CHANGE_BYTES)
    // Record this opening now, so that the checkpoint survives a crash during the load.
    this.#store.append(this.#headRow())
    for await (const page of pagesOf(this.#store, SEGMENT_PREFIX))
      for (const [key, value] of page) {
        if (numberOf(key) < head.first) this.#oldest = Math.min(this.#oldest, numberOf(key))
        else this.#cost += SEGMENT_COST + replaySegment(key, value, state)
      }
    return true
  }

  /** Implements `RetainedJournal.maintainCheckpoint`. */
  maintain(state: RetainedState): void {
    this.#state = state
    this.#disk.addWriteTrailer((_, group) => this.#rowsFor(group))
    this.#compactIfDue()
  }

  /** Call right before the change is appended to the store. Returns the `tag` that its operation must carry. */
  note(change: RetainedChange): number | undefined {
    this.#compactIfDue()
    if (this.#first === undefined && !this.#isCompacting) return undefined
    this.#changes.push(change)
    return ++this.#notedCount
  }

  /** Checks every segment before any is applied, because a partial load could not be undone. */
  async #verifiedHead(): Promise<(CheckpointHead & { readonly bytes: number }) | undefined> {
    const row = await this.#store.get(HEAD_KEY)
    if (row === undefined) return undefined
    if (!hasValidChecksum(HEAD_KEY, row)) return this.#reject('its head is damaged')
    const head = decodeHead(HEAD_KEY, row)
    if (head.opening !== this.#disk.openings.previous)
      return this.#reject('the store has since been copied, or opened without updating it')
    let next = head.first
    let bytes = 0
    for await (const page of pagesOf(this.#store, SEGMENT_PREFIX))
      for (const [key, value] of page) {
        if (numberOf(key) < head.first) continue
        if (numberOf(key) !== next++ || !hasValidChecksum(key, value))
          return this.#reject('a segment is missing or damaged')
        bytes += value.length
      }
    return next === head.end ? { ...head, bytes } : this.#reject('its head does not match its last segment')
  }

  #reject(reason: string): undefined {
    this.#logger.warn(
      'the checkpoint of the retained index is unusable; rebuilding it from the journal, which loses nothing',
      {
        event: 'retained.checkpoint-discarded',
        reason,
      },
    )
  }

  /** Writes keep their order, so a group includes or supersedes every change up to its highest tag. */
  #rowsFor(group: readonly StoreOperation[]): StoreOperation[] {
    const lastTag = group.reduce((highest, { tag = 0 }) => Math.max(highest, tag), 0)
    if (lastTag === 0) return []
    const count = this.#changes.length - (this.#notedCount - lastTag)
    this.#cost += SEGMENT_COST + count
    const key = keyOf(this.#end++)
    return [
      { type: 'put', key, value: encodeSegment(key, this.#changes.splice(0, count)) },
      ...this.#headRow(),
    ]
  }

  #headRow(): StoreOperation[] {
    if (this.#first === undefined) return []
    const head = { first: this.#first, end: this.#end, opening: this.#disk.openings.current }
    return [{ type: 'put', key: HEAD_KEY, value: encodeHead(HEAD_KEY, head) }]
  }

  #compactIfDue(): void {
    const state = this.#state
    if (state === undefined || this.#isCompacting) return
    const isDue =
      this.#first === undefined
        ? state.count() >= this.#entriesMin
        : this.#cost > COST_RATIO_MAX * Math.max(state.count(), this.#entriesMin)
    if (!isDue) return
    this.#isCompacting = true
    // The store has been closed, or has failed and reported that. The log is valid after every write, and the next start compacts it.
    this.#compact(state).catch((error: unknown) =>
      this.#logger.debug('compaction of the retained checkpoint was interrupted', {
        event: 'retained.checkpoint-interrupted',
        error: errorMessage(error),
      }),
    )
  }

  async #compact(state: RetainedState): Promise<void> {
    // The caller of `note` has yet to apply its change.
    await Promise.resolve()
    const first = this.#end
    this.#cost = 0
    let [stepsLeft, bytes] = [WRITE_STEPS, 0]
    for (const entry of state.entries()) {
      if (entry !== undefined) {
        this.note(entry)
        bytes += changeBytesMax(entry)
      }
      if (--stepsLeft > 0 && bytes < WRITE_BYTES) continue
      const noted = this.#notedCount
      await this.#write()
      // Outpace the ongoing changes, or the new log would be due for compaction before it is complete.
      stepsLeft = WRITE_STEPS + 2 * (this.#notedCount - noted)
      bytes = 0
    }
    await this.#write()
    this.#first = first
    do {
      const length = Math.min(WRITE_STEPS, first - this.#oldest)
      await this.#write(Array.from({ length }, () => keyOf(this.#oldest++)))
    } while (this.#oldest < first)
    this.#isCompacting = false
  }

  /** Writes the noted changes and the head, and deletes the `obsolete` keys. */
  #write(obsolete: readonly string[] = []): Promise<void> {
    // A write needs an operation, and a segment a change. Neither this key nor the empty topic exists.
    const tag = this.note('')
    this.#store.append([SEGMENT_PREFIX, ...obsolete].map(key => ({ type: 'del', key, tag })))
    return this.#store.flush()
  }
}

function keyOf(segment: number): string {
  return SEGMENT_PREFIX + String(segment).padStart(16, '0')
}

function numberOf(key: string): number {
  return Number(key.slice(SEGMENT_PREFIX.length))
}

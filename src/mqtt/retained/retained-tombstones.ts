/** The tombstones of retained messages (PROTOCOL 10.2). They have an index of their own, whose columns are outside the heap. */
import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { RetainedEntry, RetainedIndex } from '../../../core/ports/retained.ts'
import { secondOf } from '../../../core/retained/retained-buckets.ts'
import { compareStamps, expiryOf, tombstoneOf } from '../../../core/retained/retained-entry.ts'

/** Memory per tombstone, in addition to its topic and properties. */
const OVERHEAD_BYTES = 100
/** In multiples of the limit: the size of all tombstones, recent ones included, that needs a sweep at once, and the size after it. */
const OVERFLOW_FACTOR = 4
const AFTER_OVERFLOW_FACTOR = 3
/** Values of `storedBytes`, which makes the index use its columns. A tombstone has no payload size, so the column holds `isExpiry`. */
const DELETED = 0
const EXPIRED = 1
const DROPPED_TOPICS_MAX = 16_384
const DROPPED_MS = 86_400_000

export class RetainedTombstones {
  byteCount = 0
  /** Tombstones that were dropped at the limit, before they expired. */
  evictedCount = 0
  /** By topic, the most recently dropped tombstones. An outbox, a reader or a peer can still have the deleted messages. */
  readonly #dropped = new Map<string, { readonly tombstone: RetainedEntry; readonly atMs: number }>()
  readonly #index: RetainedIndex
  readonly #bytesMax: number
  /** By the second of the stamp. */
  readonly #bytesBySecond = new Map<number, number>()

  constructor(index: RetainedIndex, bytesMax = limits.retainedTombstoneBytesMax) {
    this.#index = index
    this.#bytesMax = bytesMax
  }

  get size(): number {
    return this.#index.size
  }

  get isOverflowing(): boolean {
    return this.byteCount > OVERFLOW_FACTOR * this.#bytesMax
  }

  get(topic: string): RetainedEntry | undefined {
    // A lookup encodes the topic even if the index is empty.
    return this.size === 0 ? undefined : fromRow(this.#index.get(topic) as RetainedEntry | undefined)
  }

  noteDropped(tombstone: RetainedEntry, atMs: number): void {
    const kept = tombstone.isExpiry === true ? expiryOf(tombstone) : tombstoneOf(tombstone)
    this.#dropped.set(tombstone.topic, { tombstone: kept, atMs })
    evictOldest(this.#dropped, DROPPED_TOPICS_MAX)
  }

  expireDropped(nowMs: number): void {
    for (const [topic, { atMs }] of this.#dropped) if (nowMs - atMs >= DROPPED_MS) this.#dropped.delete(topic)
  }

  droppedOf(topic: string): RetainedEntry | undefined {
    return this.#dropped.get(topic)?.tombstone
  }

  /** True if a recently dropped tombstone has replaced the write. */
  wasDeleted({ topic, stamp }: RetainedEntry): boolean {
    const dropped = this.droppedOf(topic)?.stamp
    return dropped !== undefined && compareStamps(dropped, stamp) >= 0
  }

  /** See `RetainedIndex.entries`. */
  *entries(): Generator<RetainedEntry | undefined> {
    for (const row of this.#index.entries()) yield fromRow(row)
  }

  topicsOf(bucket: number, sinceMs = 0): Iterable<string> {
    return this.#index.topicsOf(bucket, { sinceMs })
  }

  forEachStampTime(visit: (time: number) => void): void {
    this.#index.forEachStampTime(visit)
  }

  /** The topic must have no tombstone. */
  add(tombstone: RetainedEntry): void {
    this.#index.set({
      ...tombstone,
      storedBytes: tombstone.isExpiry === true ? EXPIRED : DELETED,
    } as RetainedEntry)
    this.#count(tombstone, 1)
  }

  delete(tombstone: RetainedEntry): void {
    if (this.#index.delete(tombstone.topic)) this.#count(tombstone, -1)
  }

  /**
   * Yields the tombstones that the caller must delete, in steps like `entries`: those that expire by `untilMs` on the node's timeline, and
   * then the oldest ones above the limit. `wallMs` is the same moment on the wall clock.
   */
  *due(untilMs: number, wallMs: number): Generator<RetainedEntry | undefined> {
    for (const topic of this.#index.expiredAt(untilMs))
      yield topic === undefined ? undefined : this.get(topic)
    const keptFromMs = this.#keptFromMs(wallMs)
    if (keptFromMs === 0) return
    for (const tombstone of this.entries()) {
      const isEvicted = tombstone !== undefined && wallMsOf(tombstone.stamp.time) < keptFromMs
      if (isEvicted) this.evictedCount++
      yield isEvicted ? tombstone : undefined
    }
  }

  /**
   * Returns the earliest stamp time that is within the limit. Recent tombstones, which may still be in transit, do not count, so all nodes
   * compute the same time and their checksums stay equal.
   */
  #keptFromMs(wallMs: number): number {
    if (this.byteCount <= this.#bytesMax) return 0
    const firstRecentSecond = Math.round((wallMs - limits.retainedTombstoneMsMin) / 1000)
    let [totalBytes, settledBytes] = [0, 0]
    for (const second of Float64Array.from(this.#bytesBySecond.keys()).sort().reverse()) {
      const bytes = this.#bytesBySecond.get(second) as number
      totalBytes += bytes
      if (second < firstRecentSecond) settledBytes += bytes
      if (settledBytes > this.#bytesMax || totalBytes > AFTER_OVERFLOW_FACTOR * this.#bytesMax)
        return (second + 1) * 1000
    }
    return 0
  }

  #count({ topic, properties, stamp }: RetainedEntry, sign: 1 | -1): void {
    const bytes = sign * (OVERHEAD_BYTES + Buffer.byteLength(topic) + (properties?.length ?? 0))
    const second = secondOf(stamp)
    const left = (this.#bytesBySecond.get(second) ?? 0) + bytes
    if (left === 0) this.#bytesBySecond.delete(second)
    else this.#bytesBySecond.set(second, left)
    this.byteCount += bytes
  }
}

function fromRow(row: RetainedEntry | undefined): RetainedEntry | undefined {
  if (row === undefined) return undefined
  const { properties, expiresAtMs, storedBytes } = row
  return { ...(storedBytes === EXPIRED ? expiryOf(row) : tombstoneOf(row)), properties, expiresAtMs }
}

/**
 * Caches the retained payloads that this node stores. All are in the journal; the most recent are also in memory.
 *
 * The index entry has no payload, but refers to the whole message while it is cached. The index also keeps small payloads in a compact
 * form, while it has space, so that replays need no read for them.
 *
 * Invariants: a payload that the journal has not committed is never evicted to make room; every read calls back once, unless the node
 * stops.
 */
import { errorMessage, GrapevineError } from '../../../core/errors.ts'
import { limits } from '../../../core/limits.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { RetainedEntry, RetainedIndex, RetainedJournal } from '../../../core/ports/retained.ts'
import type { SessionJournal } from '../../../core/ports/storage/session-journal.ts'
import {
  fromJournal,
  inJournal,
  isAbsent,
  isTombstone,
  withOwnPayload,
} from '../../../core/retained/retained-entry.ts'

interface StoredPayloadsComponents {
  readonly retainedJournal: Pick<RetainedJournal, 'read'>
  readonly index: Pick<RetainedIndex, 'cachePayload' | 'cachedPayloadOf' | 'cachedPayloadBytes'>
  readonly journal: Pick<SessionJournal, 'committed' | 'onCommitted'>
  readonly logger: Logger
  /** Called when an entry's payload leaves the cache, or enters it through `read`. */
  readonly onChanged: (entry: RetainedEntry) => void
}

interface Reading {
  readonly entry: RetainedEntry
  readonly done: (whole: RetainedEntry | undefined) => void
  readonly isBulk: boolean
  /** The entry's row exists once the journal has committed this sequence. */
  readonly sequence: number
}

interface CachedPayload {
  readonly entry: RetainedEntry
  /** The journal sequence of the entry's write; 0 if the entry was read from the journal. */
  readonly sequence: number
}

/** Maximum number of topics per journal read. */
const READ_MAX = 1000
/** Memory overhead of a cached message, in addition to its topic, properties and payload. */
export const OVERHEAD_BYTES = 550
/** Up to this size, that overhead would be most of a message's memory. */
const SMALL_BYTES_MAX = 512
/** The share of the cache that small payloads in the index may take. They are never evicted. */
const SMALL_SHARE = 1 / 4

export class StoredPayloads {
  readonly #components: StoredPayloadsComponents
  readonly #bytesMax: number
  /** Cached entries in eviction order, starting at `#first`. Forgotten (stale) ones remain until `#compact`. */
  #cached: CachedPayload[] = []
  #first = 0
  #cachedCount = 0
  #cachedBytes = 0
  #staleBytes = 0
  readonly #waiting: Reading[] = []
  #isReading = false
  /** The number of unfinished reads of each topic. */
  #readCounts = new Map<string, number>()
  /** The journal sequence of the latest write that bypassed the cache. */
  #uncachedSequence = 0
  /** Reads that may have missed such a write, and are repeated after its commit. */
  readonly #retries: Reading[] = []

  constructor(components: StoredPayloadsComponents, bytesMax = limits.retainedReadBytesMax) {
    this.#components = components
    this.#bytesMax = bytesMax
    components.journal.onCommitted(() => {
      this.#evict()
      this.#retry()
    })
  }

  /**
   * Caches a copy of the payload, if any, of an entry that was appended to the journal at `sequence`. Returns the entry to put in the
   * index. With `mayBypass`, it is cached only while its topic is being read, because the reader could otherwise chase a fast-changing
   * topic forever.
   */
  keep(entry: RetainedEntry, sequence: number, mayBypass = false): RetainedEntry {
    if (isAbsent(entry) || isTombstone(entry)) return entry
    const kept = inJournal(entry)
    if (mayBypass && !this.#readCounts.has(entry.topic)) this.#uncachedSequence = sequence
    else this.#cache(kept, withOwnPayload(entry), sequence)
    return kept
  }

  /** Like `keep`, for an entry loaded from the journal. Caches it only if there is space. */
  restore(entry: RetainedEntry): RetainedEntry {
    if (isAbsent(entry) || isTombstone(entry)) return entry
    const kept = inJournal(entry)
    this.#cacheIfSpace(kept, entry)
    return kept
  }

  /** Call once the index has the entry. */
  keepIfSmall(whole: RetainedEntry): void {
    const { index } = this.#components
    const { length } = whole.payload
    const hasSpace = index.cachedPayloadBytes + length <= this.#bytesMax * SMALL_SHARE
    if (length > 0 && length <= SMALL_BYTES_MAX && hasSpace) index.cachePayload(whole)
  }

  /** Returns the entry with its payload, if that is in memory. */
  cached(entry: RetainedEntry): RetainedEntry | undefined {
    if (entry.whole !== undefined) return entry.whole
    const payload = this.#components.index.cachedPayloadOf(entry)
    return payload && fromJournal(entry, payload)
  }

  /** Evicts the oldest payload if a write cached it. In a large store, it would only slow down every garbage collection. */
  evictOldestWrite(): void {
    const oldest = this.#cached[this.#first]
    if (oldest === undefined || oldest.sequence === 0 || oldest.sequence > this.#components.journal.committed)
      return
    this.#first++
    this.forget(oldest.entry)
  }

  /** Evicts the entry's payload from the cache. */
  forget(entry: RetainedEntry): void {
    if (entry.whole === undefined) return
    this.#cachedCount--
    this.#cachedBytes -= bytesOf(entry.whole)
    this.#staleBytes += bytesOf(entry)
    entry.whole = undefined
    this.#components.onChanged(entry)
    if (this.#staleBytes > OVERHEAD_BYTES * Math.max(this.#cachedCount, limits.retainedStalePayloadsMin))
      this.#compact()
  }

  /**
   * Calls `done`, possibly synchronously, with the whole message, or undefined if it is unreadable or no longer in the journal.
   * `isBulk` marks a read by a scan that may be larger than the cache. Such a read evicts nothing, so that the scan cannot flush the cache.
   */
  read(entry: RetainedEntry, done: (whole: RetainedEntry | undefined) => void, isBulk = false): void {
    const whole = this.cached(entry)
    if (whole !== undefined) {
      done(whole)
      return
    }
    this.#readCounts.set(entry.topic, (this.#readCounts.get(entry.topic) ?? 0) + 1)
    this.#enqueue({ entry, done, isBulk, sequence: this.#uncachedSequence })
  }

  #enqueue(reading: Reading): void {
    this.#waiting.push(reading)
    if (this.#isReading) return
    this.#isReading = true
    // Defer to a microtask, so that reads requested together are batched.
    void Promise.resolve().then(() => this.#readAll())
  }

  async #readAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      const readings = this.#waiting.splice(0, READ_MAX)
      const { committed } = this.#components.journal
      // Subscribers that wait for the same topic share one read, and so one buffer.
      const topics = [...new Set(readings.map(({ entry }) => entry.topic))]
      const found = new Map((await this.#read(topics)).map((row, index) => [topics[index], row]))
      for (const reading of readings) {
        const { entry, isBulk } = reading
        const row = found.get(entry.topic)
        // The row of a released payload has the same stamp, but no payload.
        const whole = row === undefined || isAbsent(row) ? undefined : row
        const isSameVersion =
          whole?.stamp.time === entry.stamp.time && whole.stamp.origin === entry.stamp.origin
        if (isSameVersion && entry.whole === undefined) {
          this.keepIfSmall(whole)
          if (isBulk) this.#cacheIfSpace(entry, whole)
          else this.#cache(entry, whole, 0)
          if (entry.whole !== undefined) this.#components.onChanged(entry)
        }
        if (!isSameVersion && committed < reading.sequence) this.#retries.push(reading)
        else this.#finish(reading, isSameVersion ? whole : undefined)
      }
      this.#retry()
    }
    this.#isReading = false
  }

  #finish({ entry: { topic }, done }: Reading, whole: RetainedEntry | undefined): void {
    const count = this.#readCounts.get(topic) ?? 0
    if (count > 1) this.#readCounts.set(topic, count - 1)
    // See "Busy maps" in docs/design/DECISIONS.md.
    else if (this.#readCounts.size === 1) this.#readCounts = new Map()
    else this.#readCounts.delete(topic)
    done(whole)
  }

  #retry(): void {
    const { committed } = this.#components.journal
    while ((this.#retries[0]?.sequence ?? Infinity) <= committed)
      this.#enqueue(this.#retries.shift() as Reading)
  }

  async #read(topics: readonly string[]): Promise<readonly (RetainedEntry | undefined)[]> {
    try {
      return await this.#components.retainedJournal.read(topics)
    } catch (error) {
      // One corrupt row must not withhold the other messages of its batch.
      if (topics.length > 1 && error instanceof GrapevineError && error.code === 'STORE_CORRUPT')
        return Promise.all(topics.map(async topic => (await this.#read([topic]))[0]))
      const fields = { count: topics.length, first: topics[0], error: errorMessage(error) }
      this.#components.logger.error('failed to read retained messages; they will not be delivered', {
        event: 'retained.read-failed',
        ...fields,
      })
      return []
    }
  }

  get #spareBytes(): number {
    return this.#bytesMax - this.#cachedBytes - this.#components.index.cachedPayloadBytes
  }

  #cacheIfSpace(entry: RetainedEntry, whole: RetainedEntry): void {
    if (bytesOf(whole) <= this.#spareBytes) this.#cache(entry, whole, 0)
  }

  #cache(entry: RetainedEntry, whole: RetainedEntry, sequence: number): void {
    // The properties may be a slice of Node's buffer pool, which would keep a whole 64 KiB slab alive.
    entry.properties &&= new Uint8Array(entry.properties)
    entry.whole = { ...whole, properties: entry.properties }
    this.#cached.push({ entry, sequence })
    this.#cachedCount++
    this.#cachedBytes += bytesOf(whole)
    this.#evict()
  }

  #evict(): void {
    const { committed } = this.#components.journal
    while (this.#spareBytes < 0) {
      const held = this.#cached[this.#first]
      if (held === undefined || held.sequence > committed) return
      this.#first++
      this.forget(held.entry)
    }
  }

  #compact(): void {
    this.#cached = this.#cached.slice(this.#first).filter(({ entry }) => entry.whole !== undefined)
    this.#first = this.#staleBytes = 0
  }
}

function bytesOf({ topic, properties, payload }: RetainedEntry): number {
  return topic.length + (properties?.length ?? 0) + payload.length + OVERHEAD_BYTES
}

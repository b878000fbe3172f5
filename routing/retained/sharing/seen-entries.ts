import type { Clock } from '../../../core/ports/clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { retainedHash } from '../../../core/retained/retained-buckets.ts'
import { compareStamps } from '../../../core/retained/retained-entry.ts'

/** How long an entry is kept whole. */
export const SEEN_MS = 30_000
const BYTES_MAX = 16 * 1024 * 1024
/** Estimated memory of an entry, apart from its topic, properties and payload. */
const ENTRY_BYTES = 500
const SLOTS = 2 ** 18

/**
 * The newest version of each topic that a reader's subscribers may have received. Without an index, this keeps a late message from
 * following a newer one, or repeating it (PROTOCOL 10.5).
 *
 * Recent entries are kept whole, so that the reader can send them to a source that lacks them. Of the others, only the stamp time
 * remains, in a hash table of fixed size. A collision there withholds a late message, and never lets an outdated one pass.
 */
export class SeenEntries {
  readonly #clock: Pick<Clock, 'now'>
  /** Oldest first. */
  readonly #recent = new Map<string, { readonly entry: RetainedEntry; readonly seenAtMs: number }>()
  /** The topics in `#recent` whose entry the source may lack. */
  #unsent = new Set<string>()
  readonly #olderTimes = new Float64Array(SLOTS)
  #byteCount = 0

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  /** True if subscribers may have received a newer version. */
  isSuperseded({ topic, stamp }: RetainedEntry): boolean {
    const known = this.#recent.get(topic)?.entry
    return known !== undefined && compareStamps(known.stamp, stamp) > 0
  }

  /** Records the entry, which must own its bytes. Returns false if subscribers may have received this version or a newer one before. */
  add(entry: RetainedEntry, isFromSource: boolean): boolean {
    const { topic, stamp } = entry
    const known = this.#recent.get(topic)?.entry
    const difference = known === undefined ? 1 : compareStamps(stamp, known.stamp)
    if (isFromSource && difference >= 0) this.#unsent.delete(topic)
    if (difference <= 0) return false
    if (known !== undefined) this.#remove(known)
    const isNew = stamp.time > (this.#olderTimes[slotOf(topic)] as number)
    this.#recent.set(topic, { entry, seenAtMs: this.#clock.now() })
    this.#byteCount += bytesOf(entry)
    if (!isFromSource) this.#unsent.add(topic)
    if (this.#byteCount > BYTES_MAX) this.evict()
    return isNew
  }

  addStampOf({ topic, stamp }: RetainedEntry): void {
    const slot = slotOf(topic)
    this.#olderTimes[slot] = Math.max(this.#olderTimes[slot] as number, stamp.time)
  }

  /** Returns the entries that the source may lack, once. */
  takeUnsent(): RetainedEntry[] {
    const entries = [...this.#unsent].flatMap(topic => this.#recent.get(topic)?.entry ?? [])
    this.#unsent.clear()
    return entries
  }

  sourceChanged(): void {
    this.#unsent = new Set(this.#recent.keys())
  }

  /** Frees a tenth of the space at once, because finding a Map's oldest entry is slow after deletions. */
  evict(): void {
    const oldestMs = this.#clock.now() - SEEN_MS
    for (const { entry, seenAtMs } of this.#recent.values()) {
      if (seenAtMs > oldestMs && this.#byteCount <= 0.9 * BYTES_MAX) return
      this.addStampOf(entry)
      this.#remove(entry)
    }
  }

  #remove(entry: RetainedEntry): void {
    this.#recent.delete(entry.topic)
    this.#unsent.delete(entry.topic)
    this.#byteCount -= bytesOf(entry)
  }
}

function slotOf(topic: string): number {
  return retainedHash(topic) & (SLOTS - 1)
}

function bytesOf({ topic, properties, payload }: RetainedEntry): number {
  return ENTRY_BYTES + topic.length + (properties?.length ?? 0) + payload.length
}

import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { retainedBucket, retainedHash } from '../../../core/retained/retained-buckets.ts'

/** Tombstones of retained messages, in insertion order and indexed by bucket. */
export class RetainedTombstones {
  readonly #entries = new Map<string, RetainedEntry>()
  readonly #buckets: (Set<string> | undefined)[] = []

  get size(): number {
    return this.#entries.size
  }

  get(topic: string): RetainedEntry | undefined {
    // A lookup hashes the topic even if the map is empty.
    return this.size === 0 ? undefined : this.#entries.get(topic)
  }

  /** Oldest first. Ends even if tombstones are added faster than it is read. */
  *values(): Generator<RetainedEntry> {
    let left = this.size
    for (const entry of this.#entries.values()) {
      if (left-- === 0) return
      yield entry
    }
  }

  oldest(count: number): RetainedEntry[] {
    const oldest: RetainedEntry[] = []
    for (const entry of this.#entries.values()) if (oldest.push(entry) >= count) break
    return oldest
  }

  topicsOf(bucket: number): Iterable<string> {
    return this.#buckets[bucket] ?? []
  }

  /** Adds the tombstone as the newest, replacing any earlier one for its topic. */
  add(entry: RetainedEntry): void {
    const { topic } = entry
    this.#entries.delete(topic)
    this.#entries.set(topic, entry)
    ;(this.#buckets[retainedBucket(retainedHash(topic))] ??= new Set()).add(topic)
  }

  delete(topic: string): void {
    if (this.size === 0 || !this.#entries.delete(topic)) return
    const bucket = retainedBucket(retainedHash(topic))
    const topics = this.#buckets[bucket]
    topics?.delete(topic)
    if (topics?.size === 0) this.#buckets[bucket] = undefined
  }
}

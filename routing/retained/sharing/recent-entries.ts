import type { Clock } from '../../../core/ports/clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { compareStamps } from '../../../core/retained/retained-entry.ts'
import { topicMatches } from '../../../core/topic.ts'

/** How long an entry is kept. */
export const RECENT_MS = 30_000
const BYTES_MAX = 16 * 1024 * 1024
/** Estimated memory of an entry, apart from its topic, properties and payload. */
const ENTRY_BYTES = 500
/** More unsent topics are assumed to match a filter, because sending them costs less than matching them repeatedly. */
const MATCHED_TOPICS_MAX = 64

/** The versions that a reader has recently published or delivered. It keeps them whole, to send them to a source that lacks them. */
export class RecentEntries {
  readonly #clock: Pick<Clock, 'now'>
  /** Oldest first. */
  readonly #recent = new Map<string, { readonly entry: RetainedEntry; readonly seenAtMs: number }>()
  /** The topics in `#recent` whose entry the source may lack. */
  #unsent = new Set<string>()
  #byteCount = 0

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  get(topic: string): RetainedEntry | undefined {
    return this.#recent.get(topic)?.entry
  }

  /** Returns the topic's entry if it is this version or a newer one. */
  atLeast({ topic, stamp }: RetainedEntry): RetainedEntry | undefined {
    const known = this.#recent.get(topic)?.entry
    return known !== undefined && compareStamps(known.stamp, stamp) >= 0 ? known : undefined
  }

  /** The entry must own its bytes. */
  add(entry: RetainedEntry, isFromSource: boolean): void {
    const { topic, stamp } = entry
    const known = this.#recent.get(topic)?.entry
    const difference = known === undefined ? 1 : compareStamps(stamp, known.stamp)
    if (isFromSource && difference >= 0) this.#unsent.delete(topic)
    if (difference <= 0) return
    if (known !== undefined) this.#remove(known)
    this.#recent.set(topic, { entry, seenAtMs: this.#clock.now() })
    this.#byteCount += bytesOf(entry)
    if (!isFromSource) this.#unsent.add(topic)
    if (this.#byteCount > BYTES_MAX) this.evict()
  }

  mayHaveUnsent(filter: string): boolean {
    return (
      this.#unsent.size > MATCHED_TOPICS_MAX || [...this.#unsent].some(topic => topicMatches(filter, topic))
    )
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
    const oldestMs = this.#clock.now() - RECENT_MS
    for (const { entry, seenAtMs } of this.#recent.values()) {
      if (seenAtMs > oldestMs && this.#byteCount <= 0.9 * BYTES_MAX) return
      this.#remove(entry)
    }
  }

  #remove(entry: RetainedEntry): void {
    this.#recent.delete(entry.topic)
    this.#unsent.delete(entry.topic)
    this.#byteCount -= bytesOf(entry)
  }
}

function bytesOf({ topic, properties, payload }: RetainedEntry): number {
  return ENTRY_BYTES + topic.length + (properties?.length ?? 0) + payload.length
}

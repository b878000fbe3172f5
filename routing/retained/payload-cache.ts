import type { RetainedStamp } from '../../core/publication.ts'
import { compareStamps } from '../../core/retained/retained-entry.ts'

/** Memory per entry, in addition to its topic and payload. */
const OVERHEAD_BYTES = 300

interface Cached {
  readonly stamp: RetainedStamp
  readonly payload: Uint8Array
}

/** A size-bounded LRU cache, one entry per topic, of retained payloads that were received from other nodes but not stored here. */
export class PayloadCache {
  byteCount = 0
  readonly #bytesMax: number
  /** In least-recently-used order. */
  readonly #cached = new Map<string, Cached>()

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  get(topic: string, stamp: RetainedStamp): Uint8Array | undefined {
    const cached = this.#cached.get(topic)
    if (cached === undefined || compareStamps(cached.stamp, stamp) !== 0) return undefined
    this.#cached.delete(topic)
    this.#cached.set(topic, cached)
    return cached.payload
  }

  set(topic: string, stamp: RetainedStamp, payload: Uint8Array): void {
    this.delete(topic)
    if (bytesOf(topic, payload) > this.#bytesMax) return
    this.#cached.set(topic, { stamp, payload })
    this.byteCount += bytesOf(topic, payload)
    if (this.byteCount <= this.#bytesMax) return
    // Evict down to 99 % of the limit, so that eviction runs in batches; see `evictOldest`.
    for (const oldest of this.#cached.keys()) {
      if (oldest === topic || this.byteCount <= this.#bytesMax * 0.99) return
      this.delete(oldest)
    }
  }

  delete(topic: string): void {
    const cached = this.#cached.get(topic)
    if (cached === undefined) return
    this.byteCount -= bytesOf(topic, cached.payload)
    this.#cached.delete(topic)
  }
}

function bytesOf(topic: string, payload: Uint8Array): number {
  return OVERHEAD_BYTES + topic.length + payload.length
}

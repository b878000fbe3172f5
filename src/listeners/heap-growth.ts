/**
 * Decides how far the heap may grow between major collections: little, unless collection is costly and there is memory to spare. See
 * "One rule for heap growth" in docs/design/DECISIONS.md.
 */

/** Normal growth of a large heap. By default V8 lets a busy heap grow by `PERCENT_MAX`, and the process keeps that memory. */
const PERCENT_MIN = 20
/** Normal growth of a small heap, capped at its own size. V8's default, about 10 MB, would cause several major collections per second. */
const BYTES_MIN = 32 * 1024 * 1024
const PERCENT_MAX = 300
/** Extra growth ends at this share of the heap limit, below every stage of `ResourceMonitor`, also on a node that runs etcd. */
const LIMIT_SHARE_MAX = 0.4
/** Collection is costly for `COSTLY_MS` after its pauses took this share of the time, in a moving average over `AVERAGE_MS`. */
const PAUSE_SHARE_MIN = 0.03
const AVERAGE_MS = 2000
const COSTLY_MS = 10_000
/** Shrinking pauses the node and slows it for a while, so it waits this much longer, in case the load returns. */
const SHRINK_DELAY_MS = 50_000
/** Measuring the free memory reads several files, so the result is reused for this long. */
const MEASUREMENT_MS = 500

export interface Heap {
  size(): { readonly usedBytes: number; readonly limitBytes: number }
  /** The free share of the machine's memory or of the cgroup's, whichever is lower. */
  freeMemoryShare(): number
  /** Applies after the next major collection: V8 has already set the current limit. */
  setGrowth(percent: number): void
  /** Starts a major collection that returns the freed memory to the system. */
  shrink(): void
}

export class HeapGrowth {
  /** The part of the latest setting that exceeds the normal growth. */
  extraPercent = 0
  readonly #heap: Heap
  #normalPercent: number
  /** The latest setting. Repeating it would make V8 parse and hash all its flags again. */
  #percent: number | undefined
  #pauseShare = 0
  #pausedAtMs = 0
  #costlyUntilMs = -Infinity
  #freeShare = 0
  #measuredAtMs = -Infinity
  /** The size at which the heap would be collected without extra growth; Infinity if V8's own limit has none. */
  #normalLimitBytes = Infinity
  /** The heap has exceeded that size since it last shrank. V8 keeps the memory, even after an ordinary collection. */
  #isEnlarged = false

  constructor(heap: Heap) {
    this.#heap = heap
    this.#normalPercent = normalPercent(heap.size().usedBytes)
    this.#setGrowth(this.#normalPercent)
  }

  /** Minor pauses count too. They grow with the bytes that are promoted, and so announce a major collection in time. */
  onPause(startMs: number, durationMs: number, isMajor: boolean): void {
    this.#pauseShare *= Math.exp((this.#pausedAtMs - startMs) / AVERAGE_MS)
    this.#pauseShare += durationMs / AVERAGE_MS
    this.#pausedAtMs = startMs
    if (this.#pauseShare >= PAUSE_SHARE_MIN) this.#costlyUntilMs = startMs + COSTLY_MS
    if (isMajor) {
      const { usedBytes } = this.#heap.size()
      this.#normalPercent = normalPercent(usedBytes)
      this.#normalLimitBytes = this.extraPercent > 0 ? usedBytes * (1 + this.#normalPercent / 100) : Infinity
    }
    if (isMajor || startMs < this.#costlyUntilMs) this.#tune(startMs)
  }

  /** Call periodically. It ends the extra growth, also on a node that has become too idle to cause a collection. */
  check(nowMs: number): void {
    this.#tune(nowMs)
    if (nowMs < this.#costlyUntilMs + SHRINK_DELAY_MS || !this.#isEnlarged) return
    this.#isEnlarged = false
    this.#normalLimitBytes = Infinity
    this.#heap.shrink()
  }

  #tune(nowMs: number): void {
    this.#isEnlarged ||= this.#heap.size().usedBytes > this.#normalLimitBytes
    const sparePercent = nowMs < this.#costlyUntilMs ? this.#sparePercent(nowMs) : 0
    this.extraPercent = Math.max(0, sparePercent - this.#normalPercent)
    this.#setGrowth(this.#normalPercent + this.extraPercent)
  }

  #setGrowth(percent: number): void {
    if (percent !== this.#percent) this.#heap.setGrowth(percent)
    this.#percent = percent
  }

  #sparePercent(nowMs: number): number {
    if (nowMs - this.#measuredAtMs >= MEASUREMENT_MS) {
      this.#freeShare = this.#heap.freeMemoryShare()
      this.#measuredAtMs = nowMs
    }
    const { usedBytes, limitBytes } = this.#heap.size()
    const withinLimit = (LIMIT_SHARE_MAX * limitBytes) / usedBytes - 1
    // If every process grew by this factor, together they would take half of the free memory. So workers need not know of each other.
    const withinMemory = this.#freeShare / (1 - this.#freeShare) / 2
    return Math.floor(Math.min(PERCENT_MAX, 100 * withinLimit, 100 * withinMemory))
  }
}

function normalPercent(usedBytes: number): number {
  return Math.round(Math.min(100, Math.max(PERCENT_MIN, (100 * BYTES_MIN) / usedBytes)))
}

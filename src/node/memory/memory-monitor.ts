/**
 * Grades a shortage of memory (PROTOCOL 1.7). `ResourceMonitor` calls it periodically. It also checks during intake, because thousands of
 * messages can arrive before a timer fires.
 *
 * Heap usage includes garbage, but garbage alone rarely makes the heap full: V8 aims to collect no later than halfway between the live size
 * at the last collection and the limit, which is below `FULL` unless about two thirds of the limit were live.
 */
import type { Resources } from '../../../core/ports/capacity.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import { mibText } from '../mib-text.ts'

/** Maximum calls of `noteUse` between checks. If each admits a 64 KiB topic, the heap grows by only a few MB. */
export const QUERIES_PER_CHECK = 64
/** The heap is full at this fraction of its limit, after subtracting `HEAP_RESERVE_BYTES` for the young generation and the collector. */
const FULL = 0.85
const RECOVERED = 0.75
const CRITICAL = 0.9
const DEPLETED = 0.925
const EXHAUSTED = 0.95
/** The node lacks headroom for this long after it was above `RECOVERED`, so that each collection does not change the member record. */
const TIGHT_MS = 30_000
/** A full heap is collected after this long, and then periodically: a node that has stopped taking work allocates too little to cause that. */
const COLLECT_AFTER_MS = 1000
const COLLECT_INTERVAL_MS = 10_000
/** The periodic collections take at most this share of the time. */
const COLLECT_TIME_SHARE = 0.02
/** At or above this fraction of the heap, `canLoadReplica` forces a garbage collection to measure the live size. */
const PROMOTION_CHECK = 0.8
/** While the heap is exhausted, growth by this fraction of the limit since the last forced collection justifies another one. */
const COLLECTIBLE = 0.02
const HEAP_RESERVE_BYTES = 32 * 1024 * 1024

interface Components {
  readonly clock: Clock
  readonly resources: Resources
}

export class MemoryMonitor {
  isHeapFull = false
  isCritical = false
  isDepleted = false
  isExhausted = false
  readonly #components: Components
  readonly #onFullChanged: () => void
  #queries = 0
  #tightUntilMs = -Infinity
  /** When a heap that is still full is collected next. */
  #collectAtMs = 0
  /** Fraction of the heap in use after the last collection that `#check` forced; 0 while the heap is not exhausted. */
  #collectedShare = 0
  /** A promoted replica did not fit. The data it loaded is garbage and must not make the heap count as full. */
  #hasReplicaGarbage = false

  constructor(components: Components, onFullChanged: () => void) {
    this.#components = components
    this.#onFullChanged = onFullChanged
  }

  get isFull(): boolean {
    return this.isHeapFull
  }

  get lacksHeadroom(): boolean {
    return this.#components.clock.now() < this.#tightUntilMs
  }

  get isHeapAmple(): boolean {
    return 4 * this.#heapShare() < RECOVERED
  }

  get shortage(): string | undefined {
    if (!this.isHeapFull) return undefined
    const { limitBytes } = this.#components.resources.heap()
    return `the heap is nearly full (limit ${mibText(limitBytes)}): give the node more memory or a larger heap (NODE_OPTIONS=--max-old-space-size=MIB), or store less data`
  }

  /** The periodic check. */
  tick(): void {
    if (this.isHeapFull && this.#components.clock.now() >= this.#collectAtMs) this.#collectGarbage()
    this.#check()
  }

  /** Call for each item that may take memory. */
  noteUse(): void {
    if (++this.#queries >= QUERIES_PER_CHECK) this.#check()
  }

  /** True if there is enough memory for a promoted replica to load more data. May force a garbage collection. */
  canLoadReplica(): boolean {
    if (this.#heapShare() < PROMOTION_CHECK) return true
    this.#components.resources.collectGarbage()
    this.#hasReplicaGarbage = this.#heapShare() >= RECOVERED
    return !this.#hasReplicaGarbage
  }

  #check(): void {
    this.#queries = 0
    let share = this.#heapShare()
    const isWorthIt = share >= EXHAUSTED && share >= this.#collectedShare + COLLECTIBLE
    if (isWorthIt || (this.#hasReplicaGarbage && share >= FULL)) {
      this.#hasReplicaGarbage = false
      this.#collectGarbage()
      share = this.#collectedShare = this.#heapShare()
    }
    const nowMs = this.#components.clock.now()
    if (share >= RECOVERED) this.#tightUntilMs = nowMs + TIGHT_MS
    this.isCritical = share >= CRITICAL
    this.isDepleted = share >= DEPLETED
    this.isExhausted = share >= EXHAUSTED
    if (!this.isExhausted) this.#collectedShare = 0
    const isFull = share >= (this.isHeapFull ? RECOVERED : FULL)
    if (isFull !== this.isHeapFull) {
      this.isHeapFull = isFull
      this.#collectAtMs = Math.max(this.#collectAtMs, nowMs + COLLECT_AFTER_MS)
      this.#onFullChanged()
    }
  }

  #collectGarbage(): void {
    const { clock, resources } = this.#components
    const startMs = clock.now()
    resources.collectGarbage()
    this.#collectAtMs = startMs + Math.max(COLLECT_INTERVAL_MS, (clock.now() - startMs) / COLLECT_TIME_SHARE)
  }

  #heapShare(): number {
    const { usedBytes, limitBytes } = this.#components.resources.heap()
    return usedBytes / Math.max(1, limitBytes - HEAP_RESERVE_BYTES)
  }
}

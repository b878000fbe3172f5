/**
 * The memory guard. It grades a shortage by the heap or the system's memory, whichever is scarcer (PROTOCOL 1.7), and tells `ClientShedder`
 * when to look. `ResourceMonitor` calls it periodically. It also checks during intake, because thousands of messages can arrive before a
 * timer fires.
 *
 * Heap usage includes garbage, but garbage alone rarely makes the heap full: V8 aims to collect no later than halfway between the live size
 * at the last collection and the limit, which is below `FULL` unless about two thirds of the limit were live.
 */
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { HeapUsage, MemoryResources } from '../../../core/ports/memory.ts'
import { mibText } from '../mib-text.ts'
import { ClientShedder } from './client-shedder.ts'
import { CRITICAL, DEPLETED, EXHAUSTED, FULL, NO_HEADROOM, totalBytes, usableHeapBytes } from './levels.ts'
import { SystemMemory } from './system-memory.ts'

/** Maximum calls of `noteUse` between checks. If each admits a 64 KiB topic, the heap grows by only a few MB. */
export const QUERIES_PER_CHECK = 64
/** A full heap stays full down to this fraction of its limit. */
const RECOVERED = NO_HEADROOM
/** The node lacks headroom for this long after it was above `NO_HEADROOM`, so that each collection does not change the member record. */
const TIGHT_MS = 30_000
/**
 * A full heap is collected after this long, and then periodically: a node that has stopped taking work allocates too little to cause that.
 */
const COLLECT_AFTER_MS = 1000
const COLLECT_INTERVAL_MS = 10_000
/** The periodic collections take at most this share of the time. */
const COLLECT_TIME_SHARE = 0.02
/** At or above this fraction of the heap, `canLoadReplica` forces a garbage collection to measure the live size. */
const PROMOTION_CHECK = 0.8
/** While the heap is exhausted, growth by this fraction of the limit since the last forced collection justifies another one. */
const COLLECTIBLE = 0.02
/** The system's memory is measured again once this process has grown by this fraction of `ClientShedder.slackBytes`. */
const GROWTH_STEP = 1 / 8
/** Otherwise, it is not measured again before other processes could fill it at this rate, for up to `PAUSE_MS_MAX`. */
const BYTES_PER_MS = 1024 * 1024
const PAUSE_MS_MIN = 100
const PAUSE_MS_MAX = 2000
/** Without growth, examining the connections takes at most this share of the time. */
const CENSUS_TIME_SHARE = 0.02

interface Components extends ClockAndLogger {
  readonly resources: MemoryResources
}

export class MemoryMonitor {
  isHeapFull = false
  isCritical = false
  isDepleted = false
  isExhausted = false
  readonly system: SystemMemory
  readonly shedder: ClientShedder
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
  #measureAtMs = -Infinity
  /** The lowest total of heap and buffers since the system's memory was measured. */
  #lowestBytes = Infinity
  #censusAtMs = -Infinity
  #isCensusQueued = false

  constructor(components: Components, onFullChanged: () => void) {
    this.#components = components
    this.#onFullChanged = onFullChanged
    this.system = new SystemMemory(components)
    this.shedder = new ClientShedder(components, this.system)
  }

  get isFull(): boolean {
    return this.isHeapFull || this.system.isFull
  }

  get lacksHeadroom(): boolean {
    return this.#components.clock.now() < this.#tightUntilMs
  }

  get isHeapAmple(): boolean {
    return 4 * this.#heapShare() < RECOVERED
  }

  get shortage(): string | undefined {
    if (!this.isHeapFull) return this.system.shortage
    const { limitBytes } = this.#components.resources.heap()
    return `the heap is nearly full (limit ${mibText(limitBytes)}): give the node more memory or a larger heap (NODE_OPTIONS=--max-old-space-size=MIB), or store less data`
  }

  /** The periodic check. */
  tick(): void {
    if (this.isHeapFull && this.#components.clock.now() >= this.#collectAtMs) this.#collectGarbage()
    if (this.system.garbageBytes > 0) this.system.releaseIfWorthwhile()
    this.#check()
  }

  /** Call for each item that may take memory. */
  noteUse(): void {
    if (++this.#queries >= QUERIES_PER_CHECK) this.#check()
  }

  /** True if there is enough memory for a promoted replica to load more data. May force a garbage collection. */
  canLoadReplica(): boolean {
    this.#measureIfDue(this.#components.resources.heap())
    if (this.system.share >= FULL) this.system.release(true)
    if (this.system.share >= FULL) return false
    if (this.#heapShare() < PROMOTION_CHECK) return true
    this.#components.resources.collectGarbage()
    this.#hasReplicaGarbage = this.#heapShare() >= RECOVERED
    return !this.#hasReplicaGarbage
  }

  #check(): void {
    this.#queries = 0
    const heap = this.#components.resources.heap()
    this.#measureIfDue(heap)
    let share = this.#heapShare(heap)
    const isWorthIt = share >= EXHAUSTED && share >= this.#collectedShare + COLLECTIBLE
    if (isWorthIt || (this.#hasReplicaGarbage && share >= FULL)) {
      this.#hasReplicaGarbage = false
      this.#collectGarbage()
      share = this.#collectedShare = this.#heapShare()
    }
    const nowMs = this.#components.clock.now()
    if (share < EXHAUSTED) this.#collectedShare = 0
    const scarcest = Math.max(share, this.system.share)
    if (scarcest >= NO_HEADROOM) this.#tightUntilMs = nowMs + TIGHT_MS
    this.isCritical = scarcest >= CRITICAL
    this.isDepleted = scarcest >= DEPLETED
    this.isExhausted = scarcest >= EXHAUSTED
    const isFull = share >= (this.isHeapFull ? RECOVERED : FULL)
    if (isFull !== this.isHeapFull) {
      this.isHeapFull = isFull
      this.#collectAtMs = Math.max(this.#collectAtMs, nowMs + COLLECT_AFTER_MS)
      this.#onFullChanged()
    }
  }

  #measureIfDue(heap: HeapUsage): void {
    const { system, shedder } = this
    const bytes = totalBytes(heap)
    const hasGrown = bytes - this.#lowestBytes >= GROWTH_STEP * shedder.slackBytes(heap)
    this.#lowestBytes = Math.min(this.#lowestBytes, bytes)
    const nowMs = this.#components.clock.now()
    if (!hasGrown && nowMs < this.#measureAtMs) return
    const wasFull = system.isFull
    system.measure()
    this.#lowestBytes = totalBytes(this.#components.resources.heap()) // `measure` may have released garbage
    this.#measureAtMs =
      nowMs + Math.min(PAUSE_MS_MAX, Math.max(PAUSE_MS_MIN, system.spareBytes / BYTES_PER_MS))
    if (system.isFull !== wasFull) this.#onFullChanged()
    if ((hasGrown || nowMs >= this.#censusAtMs) && shedder.mayBeDue(heap)) this.#queueCensus()
  }

  /**
   * A check can run in the middle of a delivery. A microtask follows it before the next socket is read, which a deferred task would not.
   */
  #queueCensus(): void {
    if (this.#isCensusQueued) return
    this.#isCensusQueued = true
    void Promise.resolve().then(() => {
      const { clock } = this.#components
      const startMs = clock.now()
      this.shedder.shedExcess()
      this.#censusAtMs = startMs + (clock.now() - startMs) / CENSUS_TIME_SHARE
      this.#isCensusQueued = false
    })
  }

  #collectGarbage(): void {
    const { clock, resources } = this.#components
    const startMs = clock.now()
    resources.collectGarbage()
    this.#collectAtMs = startMs + Math.max(COLLECT_INTERVAL_MS, (clock.now() - startMs) / COLLECT_TIME_SHARE)
  }

  #heapShare(heap = this.#components.resources.heap()): number {
    return heap.usedBytes / usableHeapBytes(heap.limitBytes)
  }
}

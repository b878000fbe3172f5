/**
 * Reports when a node must stop storing new data because its heap or disk is nearly full. Running out of either would stop the node, which
 * might then be unable to restart on the same data.
 *
 * It checks every `INTERVAL_MS`. It also checks the heap during intake, because thousands of messages can arrive before a timer fires. The
 * full state has hysteresis.
 *
 * Heap usage includes garbage, but garbage alone rarely makes the heap full: V8 aims to collect no later than halfway between the live size
 * at the last collection and the limit, which is below `HEAP_FULL` unless about two thirds of the limit were live.
 */
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { Resources, Capacity } from '../../core/ports/capacity.ts'
import { gauge } from '../../core/metric-builders.ts'

const INTERVAL_MS = 250
/** Maximum reads of `isFull` or `isExhausted` between heap checks. If each admits a 64 KiB topic, the heap grows by only a few MB. */
export const QUERIES_PER_CHECK = 64
/** The heap is full at this fraction of its limit, after subtracting `HEAP_RESERVE_BYTES` for the young generation and the collector. */
const HEAP_FULL = 0.85
const HEAP_RECOVERED = 0.75
const HEAP_CRITICAL = 0.9
const HEAP_DEPLETED = 0.925
const HEAP_EXHAUSTED = 0.95
/** The heap lacks headroom for this long after it was above `HEAP_RECOVERED`, so that each collection does not change the member record. */
const HEAP_TIGHT_MS = 30_000
/** A full heap is collected after this long, and then periodically: a node that has stopped taking work allocates too little to cause that. */
const COLLECT_AFTER_MS = 1000
const COLLECT_INTERVAL_MS = 10_000
/** The periodic collections take at most this share of the time. */
const COLLECT_TIME_SHARE = 0.02
/** At or above this fraction of the heap, `canLoadReplica` forces a garbage collection to measure the live size. */
const HEAP_PROMOTION_CHECK = 0.8
/** While the heap is exhausted, growth by this fraction of the limit since the last forced collection justifies another one. */
const HEAP_COLLECTIBLE = 0.02
const HEAP_RESERVE_BYTES = 32 * 1024 * 1024
/** The disk stops counting as full when this multiple of `freeBytesMin` is free. With less, it lacks headroom. */
const DISK_RECOVERED = 1.25
/** It also stops counting as full once `freeBytesMin` has been free for this long, because a small disk may never have more. */
const DISK_RECOVERED_MS = 20_000
/** The disk has headroom again when this multiple of `freeBytesMin` is free. */
const DISK_HEADROOM_REGAINED = 1.375
/** A shortage is critical below this fraction of the space that was free when it began. */
const DISK_CRITICAL = 0.75
/** The reserve is depleted below this fraction, until the shortage is no longer critical. */
const DISK_DEPLETED = 0.5
/** The reserve is spent below this fraction of the space at which it is depleted. The rest is for draining and compaction. */
const DISK_SPENT = 0.5
/** A shortage is always critical, and the reserve depleted, below this much free space, or half of `freeBytesMin` if that is less. */
const DISK_CRITICAL_BYTES = 32 * 1024 * 1024
/** The disk is not checked again before it could be full at this write rate, for up to `DISK_PAUSE_MS_MAX`. */
const DISK_BYTES_PER_MS = 4 * 1024 * 1024
const DISK_PAUSE_MS_MAX = 2000
const MIB = 1024 * 1024

interface Components extends ClockAndLogger {
  readonly resources: Resources
}

export class ResourceMonitor implements Capacity {
  readonly #components: Components
  readonly #freeBytesMin: number
  #timer: Timer | undefined
  #queries = 0
  #isHeapFull = false
  #isHeapCritical = false
  #isHeapDepleted = false
  #isExhausted = false
  #heapTightUntilMs = -Infinity
  /** When a heap that is still full is collected next. */
  #collectAtMs = 0
  /** Fraction of the heap in use after the last collection that `#checkHeap` forced; 0 while the heap is not exhausted. */
  #collectedShare = 0
  /** A promoted replica did not fit. The data it loaded is garbage and must not make the heap count as full. */
  #hasReplicaGarbage = false
  #isDiskFull = false
  #isDiskTight = false
  #isDiskCritical = false
  isDiskDepleted = false
  #isDiskSpent = false
  /** The free space at the start of the current disk shortage. */
  #reserveBytes = 0
  #belowMinimumAtMs = -Infinity
  #diskCheckAtMs = 0
  #freeBytes: number | undefined

  /** `freeBytesMin`: disk space to keep free; 0 allows the whole disk to be used. */
  constructor(components: Components, freeBytesMin: number) {
    this.#components = components
    this.#freeBytesMin = freeBytesMin
  }

  /** Starts the periodic checks. Resolves after the first check of heap and disk. */
  async start(): Promise<void> {
    this.#checkHeap()
    await this.#checkDisk()
    this.#timer = this.#components.clock.repeat(INTERVAL_MS, () => {
      if (this.#isHeapFull && this.#components.clock.now() >= this.#collectAtMs) this.#collectGarbage()
      this.#checkHeap()
      if (this.#components.clock.now() >= this.#diskCheckAtMs) void this.#checkDisk()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  get isFull(): boolean {
    if (++this.#queries >= QUERIES_PER_CHECK) this.#checkHeap()
    return this.#isHeapFull || this.#isDiskFull
  }

  get isCritical(): boolean {
    return this.#isHeapCritical || this.#isDiskCritical
  }

  get isDepleted(): boolean {
    return this.#isHeapDepleted || this.isDiskDepleted
  }

  get isReserveSpent(): boolean {
    return this.#isExhausted || this.#isDiskSpent
  }

  get lacksHeadroom(): boolean {
    return this.#isDiskTight || this.#components.clock.now() < this.#heapTightUntilMs
  }

  noteStored(): void {
    if (++this.#queries >= QUERIES_PER_CHECK) this.#checkHeap()
  }

  get isExhausted(): boolean {
    if (++this.#queries >= QUERIES_PER_CHECK) this.#checkHeap()
    return this.#isExhausted
  }

  get isHeapAmple(): boolean {
    return 4 * this.#heapShare() < HEAP_RECOVERED
  }

  /** True if the heap has room for a promoted replica to load more data. May force a garbage collection. */
  canLoadReplica(): boolean {
    if (this.#heapShare() < HEAP_PROMOTION_CHECK) return true
    this.#components.resources.collectGarbage()
    this.#hasReplicaGarbage = this.#heapShare() >= HEAP_RECOVERED
    return !this.#hasReplicaGarbage
  }

  get shortage(): string | undefined {
    const { limitBytes } = this.#components.resources.heap()
    const shortages = [
      this.#isHeapFull &&
        `the heap is nearly full (limit ${mib(limitBytes)}): give the node more memory or a larger heap (NODE_OPTIONS=--max-old-space-size=MIB), or store less data`,
      this.#isDiskFull &&
        `the disk has ${mib(this.#freeBytes ?? 0)} left, storage.freeBytesMin is ${mib(this.#freeBytesMin)}: free up disk space`,
    ].filter(shortage => shortage !== false)
    return shortages.length === 0 ? undefined : shortages.join('; ')
  }

  get metrics(): readonly Metric[] {
    const full = (what: string, read: () => boolean): Metric =>
      gauge(
        'storage_full',
        '1 while this node stores no new data because its heap or data disk is nearly full; /ready gives the remedy.',
        () => Number(read()),
        { what },
      )
    return [
      full('heap', () => this.#isHeapFull),
      full('disk', () => this.#isDiskFull),
      gauge('storage_free_bytes', 'Free bytes on the data disk.', () => this.#freeBytes ?? 0),
    ]
  }

  #checkHeap(): void {
    this.#queries = 0
    let share = this.#heapShare()
    const isWorthIt = share >= HEAP_EXHAUSTED && share >= this.#collectedShare + HEAP_COLLECTIBLE
    if (isWorthIt || (this.#hasReplicaGarbage && share >= HEAP_FULL)) {
      this.#hasReplicaGarbage = false
      this.#collectGarbage()
      share = this.#collectedShare = this.#heapShare()
    }
    const nowMs = this.#components.clock.now()
    if (share >= HEAP_RECOVERED) this.#heapTightUntilMs = nowMs + HEAP_TIGHT_MS
    this.#isHeapCritical = share >= HEAP_CRITICAL
    this.#isHeapDepleted = share >= HEAP_DEPLETED
    this.#isExhausted = share >= HEAP_EXHAUSTED
    if (!this.#isExhausted) this.#collectedShare = 0
    const isFull = share >= (this.#isHeapFull ? HEAP_RECOVERED : HEAP_FULL)
    if (isFull !== this.#isHeapFull) {
      this.#isHeapFull = isFull
      this.#collectAtMs = Math.max(this.#collectAtMs, nowMs + COLLECT_AFTER_MS)
      this.#logChange()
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

  async #checkDisk(): Promise<void> {
    this.#diskCheckAtMs = Infinity // on a hung disk, each further call would block another thread
    const freeBytes = await this.#components.resources.freeDiskBytes()
    this.#diskCheckAtMs = 0
    if (freeBytes === undefined) return
    this.#freeBytes = freeBytes
    const nowMs = this.#components.clock.now()
    const bytesMin = this.#freeBytesMin
    const recoveredBytes = bytesMin * DISK_RECOVERED
    this.#diskCheckAtMs =
      nowMs + Math.min(DISK_PAUSE_MS_MAX, (freeBytes - recoveredBytes) / DISK_BYTES_PER_MS)
    this.#isDiskTight = freeBytes < (this.#isDiskTight ? bytesMin * DISK_HEADROOM_REGAINED : recoveredBytes)
    if (freeBytes < bytesMin) this.#belowMinimumAtMs = nowMs
    else if (freeBytes >= recoveredBytes) this.#belowMinimumAtMs = -Infinity
    const wasFull = this.#isDiskFull
    this.#isDiskFull = nowMs - this.#belowMinimumAtMs < DISK_RECOVERED_MS
    if (!wasFull) this.#reserveBytes = freeBytes
    const floorBytes = Math.min(DISK_CRITICAL_BYTES, bytesMin / 2)
    const isBelow = (share: number): boolean => freeBytes < Math.max(floorBytes, this.#reserveBytes * share)
    this.#isDiskCritical = isBelow(DISK_CRITICAL)
    this.isDiskDepleted = isBelow(this.isDiskDepleted ? DISK_CRITICAL : DISK_DEPLETED)
    this.#isDiskSpent = freeBytes < DISK_SPENT * Math.max(floorBytes, this.#reserveBytes * DISK_DEPLETED)
    if (this.#isDiskFull !== wasFull) this.#logChange()
  }

  #logChange(): void {
    const { logger } = this.#components
    const { shortage } = this
    if (shortage === undefined)
      logger.info('memory and disk space are available again: storing new data', {
        event: 'storage.space-recovered',
      })
    else
      logger.warn(
        'not storing new data: retained messages, persistent sessions and messages for offline clients and queues are refused, or wait on other nodes',
        { event: 'storage.full', shortage },
      )
  }
}

function mib(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`
}

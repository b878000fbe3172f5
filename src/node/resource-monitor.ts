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
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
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
const HEAP_EXHAUSTED = 0.95
/** At or above this fraction of the heap, `canLoadReplica` forces a garbage collection to measure the live size. */
const HEAP_PROMOTION_CHECK = 0.8
/** While the heap is exhausted, growth by this fraction of the limit since the last forced collection justifies another one. */
const HEAP_COLLECTIBLE = 0.02
const HEAP_RESERVE_BYTES = 32 * 1024 * 1024
/** The disk stops counting as full when this multiple of `freeBytesMin` is free. */
const DISK_RECOVERED = 1.25
/** A shortage is critical below this fraction of the space that was free when it began. The rest is for draining and compaction. */
const DISK_CRITICAL = 0.75
/** A shortage is always critical below this much free space, or half of `freeBytesMin` if that is less. */
const DISK_CRITICAL_BYTES = 32 * 1024 * 1024
/** The disk is not checked again before it could be full at this write rate, for up to `DISK_PAUSE_MS_MAX`. */
const DISK_BYTES_PER_MS = 4 * 1024 * 1024
const DISK_PAUSE_MS_MAX = 2000
const MIB = 1024 * 1024

interface Components {
  readonly resources: Resources
  readonly clock: Clock
  readonly logger: Logger
}

export class ResourceMonitor implements Capacity {
  readonly #components: Components
  readonly #freeBytesMin: number
  #timer: Timer | undefined
  #queries = 0
  #isHeapFull = false
  #isHeapCritical = false
  #isExhausted = false
  /** Fraction of the heap in use after the last collection that `#checkHeap` forced; 0 while the heap is not exhausted. */
  #collectedShare = 0
  /** A promoted replica did not fit. The data it loaded is garbage and must not make the heap count as full. */
  #hasReplicaGarbage = false
  #isDiskFull = false
  /** The free space below which the current disk shortage is critical. */
  #criticalBytes = 0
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
    return this.#isHeapCritical || (this.#isDiskFull && (this.#freeBytes ?? 0) < this.#criticalBytes)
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
      this.#components.resources.collectGarbage()
      share = this.#collectedShare = this.#heapShare()
    }
    this.#isHeapCritical = share >= HEAP_CRITICAL
    this.#isExhausted = share >= HEAP_EXHAUSTED
    if (!this.#isExhausted) this.#collectedShare = 0
    const isFull = share >= (this.#isHeapFull ? HEAP_RECOVERED : HEAP_FULL)
    if (isFull !== this.#isHeapFull) {
      this.#isHeapFull = isFull
      this.#logChange()
    }
  }

  #heapShare(): number {
    const { usedBytes, limitBytes } = this.#components.resources.heap()
    return usedBytes / Math.max(1, limitBytes - HEAP_RESERVE_BYTES)
  }

  async #checkDisk(): Promise<void> {
    this.#freeBytes = await this.#components.resources.freeDiskBytes()
    if (this.#freeBytes === undefined) return
    const pauseMs = Math.min(DISK_PAUSE_MS_MAX, (this.#freeBytes - this.#freeBytesMin) / DISK_BYTES_PER_MS)
    this.#diskCheckAtMs = this.#components.clock.now() + pauseMs
    const isFull = this.#freeBytes < this.#freeBytesMin * (this.#isDiskFull ? DISK_RECOVERED : 1)
    if (isFull === this.#isDiskFull) return
    this.#isDiskFull = isFull
    const floorBytes = Math.min(DISK_CRITICAL_BYTES, this.#freeBytesMin / 2)
    this.#criticalBytes = Math.max(floorBytes, this.#freeBytes * DISK_CRITICAL)
    this.#logChange()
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

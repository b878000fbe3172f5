/**
 * Says when a node must not take in more that stays, because V8 would end the process, or the disk would be full: then it
 * would stop, and perhaps not start again on the same data.
 *
 * It looks every `INTERVAL_MS`, and at the heap also while things are taken in: the event loop may bring thousands of messages before
 * a timer gets its turn. Once full, it stays so until there is clearly room again.
 *
 * V8 collects its garbage at the latest halfway between what was alive at the last collection and the limit. So a heap that is
 * used to `HEAP_FULL` is alive to two thirds at least, garbage or not.
 */
import type { Clock, Timer } from '../core/ports/clock.ts'
import type { Logger } from '../core/ports/logger.ts'
import type { Metric } from '../core/ports/operator/node-status.ts'
import type { Resources, Room } from '../core/ports/room.ts'

const INTERVAL_MS = 250
/** Things taken in between two looks at the heap: with topics of 64 KiB each some MB. */
const ASKS_PER_LOOK = 64
/** Of the limit, beside what the nursery and a collection need. */
const HEAP_FULL = 0.85
const HEAP_ROOMY = 0.75
const HEAP_EXHAUSTED = 0.95
/** From here on it is looked how much is alive while a guest loads. */
const HEAP_GUEST = 0.8
/** A collection is worth its time when so much has come since the last one. */
const HEAP_COLLECTIBLE = 0.02
const HEAP_RESERVE_BYTES = 32 * 1024 * 1024
/** Of `freeBytesMin`, what must be free for the disk to count as roomy again. */
const DISK_ROOMY = 1.25
const MIB = 1024 * 1024

interface Components {
  readonly resources: Resources
  readonly clock: Clock
  readonly logger: Logger
}

export class RoomWatch implements Room {
  readonly #components: Components
  readonly #freeBytesMin: number
  #timer: Timer | undefined
  #asks = 0
  #isHeapFull = false
  #isExhausted = false
  /** Share of the heap that the last collection asked for left. */
  #collectedShare = 0
  /** A guest did not fit: what it had loaded is garbage, and no reason to be full. */
  #hasGuestGarbage = false
  #isDiskFull = false
  #freeBytes: number | undefined

  /** `freeBytesMin`: of the disk; 0 = as much as there is may be used. */
  constructor(components: Components, freeBytesMin: number) {
    this.#components = components
    this.#freeBytesMin = freeBytesMin
  }

  /** Resolves after the first look. */
  async start(): Promise<void> {
    this.#lookAtHeap()
    await this.#lookAtDisk()
    this.#timer = this.#components.clock.repeat(INTERVAL_MS, () => {
      this.#lookAtHeap()
      void this.#lookAtDisk()
    })
  }

  stop(): void {
    this.#timer?.cancel()
  }

  get isFull(): boolean {
    if (++this.#asks >= ASKS_PER_LOOK) this.#lookAtHeap()
    return this.#isHeapFull || this.#isDiskFull
  }

  get isExhausted(): boolean {
    if (++this.#asks >= ASKS_PER_LOOK) this.#lookAtHeap()
    return this.#isExhausted
  }

  /** Whether a node that this one stands in for may load more: only as long as that takes nothing from this node's own clients. */
  hasRoomForGuest(): boolean {
    if (this.#heapShare() < HEAP_GUEST) return true
    this.#components.resources.collectGarbage()
    this.#hasGuestGarbage = this.#heapShare() >= HEAP_ROOMY
    return !this.#hasGuestGarbage
  }

  get shortage(): string | undefined {
    const { limitBytes } = this.#components.resources.heap()
    const shortages = [
      this.#isHeapFull &&
        `the heap is nearly full (limit ${mib(limitBytes)}): give the node more memory, or a larger heap (NODE_OPTIONS=--max-old-space-size=MIB), or have less kept`,
      this.#isDiskFull &&
        `the disk has ${mib(this.#freeBytes ?? 0)} left, storage.freeBytesMin is ${mib(this.#freeBytesMin)}: make room on it`,
    ].filter(shortage => shortage !== false)
    return shortages.length === 0 ? undefined : shortages.join('; ')
  }

  get metrics(): readonly Metric[] {
    const full = (what: string, read: () => boolean): Metric => ({
      name: 'storage_full',
      type: 'gauge',
      help: '1 while this node keeps nothing new, because its heap or the disk with its data is nearly full; /ready says what to do.',
      labels: { what },
      read: () => Number(read()),
    })
    return [
      full('heap', () => this.#isHeapFull),
      full('disk', () => this.#isDiskFull),
      {
        name: 'storage_free_bytes',
        type: 'gauge',
        help: 'Bytes left on the disk with this node’s data.',
        read: () => this.#freeBytes ?? 0,
      },
    ]
  }

  #lookAtHeap(): void {
    this.#asks = 0
    let share = this.#heapShare()
    const isWorthIt = share >= HEAP_EXHAUSTED && share >= this.#collectedShare + HEAP_COLLECTIBLE
    if (isWorthIt || (this.#hasGuestGarbage && share >= HEAP_FULL)) {
      this.#hasGuestGarbage = false
      this.#components.resources.collectGarbage()
      share = this.#collectedShare = this.#heapShare()
    }
    this.#isExhausted = share >= HEAP_EXHAUSTED
    if (!this.#isExhausted) this.#collectedShare = 0
    const isFull = share >= (this.#isHeapFull ? HEAP_ROOMY : HEAP_FULL)
    if (isFull !== this.#isHeapFull) {
      this.#isHeapFull = isFull
      this.#tell()
    }
  }

  #heapShare(): number {
    const { usedBytes, limitBytes } = this.#components.resources.heap()
    return usedBytes / Math.max(1, limitBytes - HEAP_RESERVE_BYTES)
  }

  async #lookAtDisk(): Promise<void> {
    this.#freeBytes = await this.#components.resources.freeDiskBytes()
    if (this.#freeBytes === undefined) return
    const isFull = this.#freeBytes < this.#freeBytesMin * (this.#isDiskFull ? DISK_ROOMY : 1)
    if (isFull === this.#isDiskFull) return
    this.#isDiskFull = isFull
    this.#tell()
  }

  #tell(): void {
    const { logger } = this.#components
    const { shortage } = this
    if (shortage === undefined) logger.info('there is room again: everything is kept as usual')
    else
      logger.warn(
        'this node keeps nothing new: retained messages, persistent sessions and messages for clients that are away are refused or dropped, and counted',
        { shortage },
      )
  }
}

function mib(bytes: number): string {
  return `${Math.round(bytes / MIB)} MiB`
}

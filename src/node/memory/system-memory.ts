/**
 * Tracks the memory that the kernel counts against the limit of the container or machine. It includes buffers, LevelDB, TLS and the other
 * processes of the node. It also includes garbage and the allocators' free memory, so the process releases those before it reports a
 * shortage.
 */
import type { Clock } from '../../../core/ports/clock.ts'
import type { MemoryResources } from '../../../core/ports/memory.ts'
import { mibText } from '../mib-text.ts'
import { CRITICAL, FULL, totalBytes } from './levels.ts'

const RECOVERED = 0.8
/** Page cache for the program's code. Without it the process stalls before the kernel kills it. */
const RESERVE_BYTES = 16 * 1024 * 1024
/** The levels refer to at most this much memory, so that a large machine is not full with gigabytes left. */
const SCALE_BYTES_MAX = 4 * 1024 * 1024 * 1024
/** Time for the node's other processes to release their garbage, before a shortage that is not critical counts. */
const GRACE_MS = 1200
/** Shrinking the heap is a long pause, so only a lasting shortage causes it. Every process must finish it within `GRACE_MS`. */
const SHRINK_AFTER_MS = 400
/** Releases without a sign of garbage take at most this share of the time. */
const RELEASE_TIME_SHARE = 0.1
/** A full node has little garbage, so it releases memory less often. */
const FULL_RELEASE_TIME_SHARE = 0.02
const FULL_RELEASE_INTERVAL_MS = 10_000
/** A release takes time in proportion to the heap. Garbage of this fraction of the heap repays it at any time. */
const REPAYING_SHARE = 1 / 8

interface Components {
  readonly clock: Clock
  readonly resources: MemoryResources
}

export class SystemMemory {
  isFull = false
  /** The amount of memory to which the levels refer. */
  scaleBytes = SCALE_BYTES_MAX
  /** Bytes that closed connections have freed since the last release. */
  garbageBytes = 0
  readonly #components: Components
  #freeBytes = Infinity
  #limitBytes = Infinity
  /** Since when the share has been at least `FULL`; Infinity while it is lower. */
  #shortSinceMs = Infinity
  #shrunkAtMs = -Infinity
  #releaseAtMs = -Infinity
  /** The size of heap and buffers after the last release. */
  #releasedBytes = 0

  constructor(components: Components) {
    this.#components = components
  }

  /** The used fraction at the last measurement; 0 if the system's memory cannot be measured. */
  get share(): number {
    return Math.max(0, 1 - this.#freeBytes / this.scaleBytes)
  }

  /** Bytes left until the node is full; negative beyond that. */
  get spareBytes(): number {
    return this.#freeBytes - (1 - FULL) * this.scaleBytes
  }

  get shortage(): string | undefined {
    if (!this.isFull) return undefined
    return `the memory of the container or machine is nearly full (limit ${mibText(this.#limitBytes)}): give the node more memory, or store less data`
  }

  measure(): void {
    this.#read()
    const threshold = this.isFull ? RECOVERED : FULL
    if (this.share >= threshold) this.releaseIfWorthwhile()
    const nowMs = this.#components.clock.now()
    this.#shortSinceMs = this.share < FULL ? Infinity : Math.min(this.#shortSinceMs, nowMs)
    const shortMs = nowMs - this.#shortSinceMs
    const isConfirmed = this.isFull || this.share >= CRITICAL || shortMs >= GRACE_MS
    const isShrinkDue = shortMs >= SHRINK_AFTER_MS && this.#shrunkAtMs < this.#shortSinceMs
    if (!this.isFull && (isConfirmed || isShrinkDue)) {
      this.#shrunkAtMs = nowMs
      this.release(true)
      if (this.share < FULL) this.#shortSinceMs = Infinity
    }
    this.isFull = this.share >= threshold && isConfirmed
  }

  /** Returns false if the last release is too recent. */
  releaseIfWorthwhile(): boolean {
    const { clock, resources } = this.#components
    const heap = resources.heap()
    // Where garbage could raise the level or kill the process, all growth is suspected of being garbage.
    const isUrgent = this.share >= (this.isFull ? CRITICAL : FULL)
    const garbageBytes = Math.max(this.garbageBytes, isUrgent ? totalBytes(heap) - this.#releasedBytes : 0)
    if (garbageBytes < REPAYING_SHARE * heap.usedBytes && clock.now() < this.#releaseAtMs) return false
    this.release(this.isFull)
    return true
  }

  release(shrinksHeap: boolean): void {
    const { clock, resources } = this.#components
    const startMs = clock.now()
    resources.releaseMemory(shrinksHeap)
    const durationMs = clock.now() - startMs
    const pauseMs = this.isFull
      ? Math.max(FULL_RELEASE_INTERVAL_MS, durationMs / FULL_RELEASE_TIME_SHARE)
      : durationMs / RELEASE_TIME_SHARE
    this.#releaseAtMs = startMs + pauseMs
    this.garbageBytes = 0
    this.#releasedBytes = totalBytes(resources.heap())
    this.#read()
  }

  #read(): void {
    const usage = this.#components.resources.systemMemory()
    if (usage === undefined) return
    this.#limitBytes = usage.limitBytes
    const usableBytes = Math.max(1, usage.limitBytes - RESERVE_BYTES)
    this.#freeBytes = usableBytes - usage.usedBytes
    this.scaleBytes = Math.min(usableBytes, SCALE_BYTES_MAX)
  }
}

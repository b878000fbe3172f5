/** Grades a shortage of space on the data disk (PROTOCOL 1.7). `ResourceMonitor` calls it periodically. */
import type { Clock } from '../../core/ports/clock.ts'
import type { Resources } from '../../core/ports/capacity.ts'
import { mibText } from './mib-text.ts'

/** The disk stops counting as full when this multiple of `freeBytesMin` is free. With less, it lacks headroom. */
const RECOVERED = 1.25
/** It also stops counting as full once `freeBytesMin` has been free for this long, because a small disk may never have more. */
const RECOVERED_MS = 20_000
/** The disk has headroom again when this multiple of `freeBytesMin` is free. */
const HEADROOM_REGAINED = 1.375
/** A shortage is critical below this fraction of the space that was free when it began. */
const CRITICAL = 0.75
/** The reserve is depleted below this fraction, until the shortage is no longer critical. */
const DEPLETED = 0.5
/** The reserve is spent below this fraction of the space at which it is depleted. The rest is for draining and compaction. */
const SPENT = 0.5
/** A shortage is always critical, and the reserve depleted, below this much free space, or half of `freeBytesMin` if that is less. */
const CRITICAL_BYTES = 32 * 1024 * 1024
/** The disk is not checked again before it could be full at this write rate, for up to `PAUSE_MS_MAX`. */
const BYTES_PER_MS = 4 * 1024 * 1024
const PAUSE_MS_MAX = 2000

interface Components {
  readonly clock: Clock
  readonly resources: Pick<Resources, 'freeDiskBytes'>
}

export class DiskMonitor {
  lacksHeadroom = false
  isFull = false
  isCritical = false
  isDepleted = false
  isSpent = false
  /** Undefined until it has been measured. */
  freeBytes: number | undefined
  readonly #components: Components
  readonly #freeBytesMin: number
  readonly #onFullChanged: () => void
  /** The free space at the start of the current shortage. */
  #reserveBytes = 0
  #belowMinimumAtMs = -Infinity
  #checkAtMs = -Infinity

  /** `freeBytesMin`: disk space to keep free; 0 allows the whole disk to be used. */
  constructor(components: Components, freeBytesMin: number, onFullChanged: () => void) {
    this.#components = components
    this.#freeBytesMin = freeBytesMin
    this.#onFullChanged = onFullChanged
  }

  get usableBytes(): number {
    return Math.max(0, (this.freeBytes ?? 0) - this.#freeBytesMin)
  }

  get shortage(): string | undefined {
    if (!this.isFull) return undefined
    const { freeBytes = 0 } = this
    const remedy =
      freeBytes < this.#freeBytesMin
        ? 'free up disk space'
        : `storing resumes at ${mibText(RECOVERED * this.#freeBytesMin)}, or after ${RECOVERED_MS / 1000} s above the minimum`
    return `the disk has ${mibText(freeBytes)} left, storage.freeBytesMin is ${mibText(this.#freeBytesMin)}: ${remedy}`
  }

  /** Measures the free space, unless a measurement is running or too recent. */
  async check(): Promise<void> {
    const { clock, resources } = this.#components
    if (clock.now() < this.#checkAtMs) return
    this.#checkAtMs = Infinity // on a hung disk, each further call would block another thread
    const freeBytes = await resources.freeDiskBytes()
    this.#checkAtMs = -Infinity
    if (freeBytes !== undefined) this.#grade(freeBytes, clock.now())
  }

  #grade(freeBytes: number, nowMs: number): void {
    this.freeBytes = freeBytes
    const bytesMin = this.#freeBytesMin
    const recoveredBytes = bytesMin * RECOVERED
    this.#checkAtMs = nowMs + Math.min(PAUSE_MS_MAX, (freeBytes - recoveredBytes) / BYTES_PER_MS)
    this.lacksHeadroom = freeBytes < (this.lacksHeadroom ? bytesMin * HEADROOM_REGAINED : recoveredBytes)
    if (freeBytes < bytesMin) this.#belowMinimumAtMs = nowMs
    else if (freeBytes >= recoveredBytes) this.#belowMinimumAtMs = -Infinity
    const wasFull = this.isFull
    this.isFull = nowMs - this.#belowMinimumAtMs < RECOVERED_MS
    if (!wasFull) this.#reserveBytes = freeBytes
    const floorBytes = Math.min(CRITICAL_BYTES, bytesMin / 2)
    const isBelow = (share: number): boolean => freeBytes < Math.max(floorBytes, this.#reserveBytes * share)
    this.isCritical = isBelow(CRITICAL)
    this.isDepleted = isBelow(this.isDepleted ? CRITICAL : DEPLETED)
    this.isSpent = freeBytes < SPENT * Math.max(floorBytes, this.#reserveBytes * DEPLETED)
    if (this.isFull !== wasFull) this.#onFullChanged()
  }
}

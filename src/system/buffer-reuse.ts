/**
 * Lets glibc reuse freed buffers while clients send much data. With the launcher's thresholds, it returns them to the kernel, and faulting
 * their pages in again takes almost half the CPU time of a large message. The low thresholds return once the traffic has ended.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'
import { loadWithFfi } from './ffi.ts'
import { SystemClock } from './system-clock.ts'

const MIB = 1024 * 1024

/** Collections of read buffers that follow each other within this time indicate bulk traffic. */
const BULK_INTERVAL_MS = 2000
/** Longer than the gaps between bursts, because `trim` blocks the event loop. */
const QUIET_MS = 10_000

export interface MallocThresholds {
  /** A block of this size gets a mapping of its own. */
  readonly mmapBytes: number
  /** Free memory that the end of an arena may keep. */
  readonly trimBytes: number
}

/** The values that bin/grapevine.js sets. */
export const LAUNCHER_THRESHOLDS: MallocThresholds = { mmapBytes: MIB / 2, trimBytes: 4 * MIB }
/** Keeps the buffers that one collection frees. */
export const BULK_THRESHOLDS: MallocThresholds = { mmapBytes: 8 * MIB, trimBytes: 64 * MIB }

export interface Malloc {
  configure(thresholds: MallocThresholds): void
  /** Returns all free memory to the kernel. */
  trim(): void
}

export class BufferReuse {
  readonly #clock: Pick<Clock, 'now' | 'schedule'>
  readonly #load: () => Malloc | undefined
  #malloc: Malloc | undefined
  #collectedAtMs = -Infinity
  /** Set exactly while the bulk thresholds apply. */
  #quiet: Timer | undefined

  constructor(clock: Pick<Clock, 'now' | 'schedule'>, load = loadMalloc) {
    this.#clock = clock
    this.#load = load
  }

  /** Call before each collection of read buffers. */
  onCollection(): void {
    const nowMs = this.#clock.now()
    const isBulk = nowMs - this.#collectedAtMs <= BULK_INTERVAL_MS
    this.#collectedAtMs = nowMs
    if (!isBulk) return
    if (this.#quiet === undefined) (this.#malloc ??= this.#load())?.configure(BULK_THRESHOLDS)
    this.#quiet?.cancel()
    this.#quiet = this.#clock.schedule(QUIET_MS, () => this.#release())
  }

  #release(): void {
    this.#quiet = undefined
    this.#malloc?.configure(LAUNCHER_THRESHOLDS)
    this.#malloc?.trim()
  }
}

/** The allocator's settings belong to the process, so all listeners share this. */
export const processReuse = new BufferReuse(new SystemClock())

/** Parameters of `mallopt`. */
const M_TRIM_THRESHOLD = -1
const M_MMAP_THRESHOLD = -3

/** Returns undefined if the operator has chosen other thresholds, if the C library is not glibc, or if FFI is unavailable. */
export function loadMalloc(env = process.env): Malloc | undefined {
  if (
    Number(env['MALLOC_MMAP_THRESHOLD_']) !== LAUNCHER_THRESHOLDS.mmapBytes ||
    Number(env['MALLOC_TRIM_THRESHOLD_']) !== LAUNCHER_THRESHOLDS.trimBytes
  )
    return undefined
  const libc = loadWithFfi(({ dlopen }) =>
    dlopen('libc.so.6', {
      mallopt: { arguments: ['i32', 'i32'], return: 'i32' },
      malloc_trim: { arguments: ['pointer'], return: 'i32' },
    }),
  )
  return (
    libc && {
      configure: ({ mmapBytes, trimBytes }) => {
        libc.functions.mallopt(M_MMAP_THRESHOLD, mmapBytes)
        libc.functions.mallopt(M_TRIM_THRESHOLD, trimBytes)
      },
      trim: () => void libc.functions.malloc_trim(0n),
    }
  )
}

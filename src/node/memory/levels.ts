/** The levels of a memory shortage, as fractions of the heap limit or of the system's memory (PROTOCOL 1.7). */
import type { HeapUsage } from '../../../core/ports/memory.ts'

export const NO_HEADROOM = 0.75
export const FULL = 0.85
export const CRITICAL = 0.9
export const DEPLETED = 0.925
export const EXHAUSTED = 0.95

/** The part of the heap limit that is left to the young generation and the collector. */
const HEAP_RESERVE_BYTES = 32 * 1024 * 1024

/** Returns the heap size to which the levels refer. */
export function usableHeapBytes(limitBytes: number): number {
  return Math.max(1, limitBytes - HEAP_RESERVE_BYTES)
}

export function totalBytes({ usedBytes, externalBytes }: HeapUsage): number {
  return usedBytes + externalBytes
}

/** Pool of output buffers. A connection takes one only when it has data to send, so idle clients normally hold none. */
import { limits } from '../../../core/limits.ts'

/**
 * The size classes, each with a bounded free list; larger buffers are allocated on demand and
 * garbage-collected. The largest class leaves 16 KiB for the packet that takes an output past `OUTPUT_CHUNK_BYTES`.
 */
const SIZES_BYTES = [1024, 8 * 1024, 80 * 1024] as const

export class BufferPool {
  readonly #free: Buffer[][] = SIZES_BYTES.map(() => [])

  /** Returns an uninitialized buffer of at least `byteCount` bytes. */
  take(byteCount: number): Buffer {
    for (let i = 0; i < SIZES_BYTES.length; i++) {
      const size = SIZES_BYTES[i] as number
      if (byteCount <= size) return this.#free[i]?.pop() ?? Buffer.allocUnsafeSlow(size)
    }
    return Buffer.allocUnsafeSlow(byteCount)
  }

  /** Returns a buffer to the pool. The caller must hold no further references to it. */
  release(buffer: Buffer): void {
    const i = SIZES_BYTES.indexOf(buffer.length)
    const free = this.#free[i]
    if (free !== undefined && free.length * buffer.length < limits.freeOutputBytesMax) free.push(buffer)
  }
}

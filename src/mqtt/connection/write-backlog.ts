import type { HeldMemory } from '../../../core/ports/memory.ts'

/** The objects of a buffered write: the view, its buffer and the stream's entry. */
const WRITE_HEAP_BYTES = 300

/** Describes the writes to a stream since it was last empty. Many small writes take far more memory than their bytes. */
export class WriteBacklog {
  #count = 0
  #byteCount = 0
  /** The size of the allocations that the writes keep in memory. */
  #pinnedBytes = 0
  /** Where the latest write ended in its allocation. */
  #end = Infinity

  add({ buffer, byteOffset, length }: Uint8Array): void {
    const end = byteOffset + length
    // A write that begins behind the previous one probably shares its allocation.
    this.#pinnedBytes += byteOffset >= this.#end ? end - this.#end : buffer.byteLength
    this.#end = end
    this.#count++
    this.#byteCount += length
  }

  /** Estimates the memory of the writes that are still pending. */
  memoryOf(pendingBytes: number): HeldMemory {
    const share = Math.min(1, pendingBytes / Math.max(1, this.#byteCount))
    return {
      heapBytes: share * this.#count * WRITE_HEAP_BYTES,
      bufferBytes: Math.max(pendingBytes, share * this.#pinnedBytes),
    }
  }
}

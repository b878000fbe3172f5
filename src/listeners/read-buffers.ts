import { processReuse, type BufferReuse } from '../system/buffer-reuse.ts'
import { nursery, type Nursery } from './nursery.ts'

/**
 * Bytes that one listener reads before it forces a minor collection. This is below the 64 MB of external allocations at which V8 starts a
 * major collection.
 */
const BYTES_PER_COLLECTION = 24 * 1024 * 1024

/** A higher limit during V8's incremental marking, when a forced collection would finish marking in one pause: seconds on a large heap. */
const BYTES_WHILE_MARKING = 10 * BYTES_PER_COLLECTION

/** Smaller buffers are cheaper to leave to the garbage collector than to free explicitly. */
const FREED_BYTES_MIN = 8 * 1024

/**
 * Frees the read buffers of one listener's connections promptly.
 *
 * The buffers live outside V8's heap and are freed by minor collections, which large packets trigger too rarely, so V8
 * would run frequent, much slower major ones. This class frees large unreferenced buffers directly and forces a minor
 * collection every `BYTES_PER_COLLECTION`, or less often while V8 is marking.
 */
export class ReadBuffers {
  readonly #nursery: Nursery
  readonly #reuse: BufferReuse
  #bytes = 0

  constructor(youngGeneration = nursery(), reuse = processReuse) {
    this.#reuse = reuse
    this.#nursery = youngGeneration
  }

  /** Called after a chunk has been processed. `isFree` is true if nothing references the chunk any more. */
  read(chunk: Uint8Array, isFree: boolean): void {
    const { buffer, length } = chunk
    if (isFree && length >= FREED_BYTES_MIN && length === buffer.byteLength && buffer instanceof ArrayBuffer)
      buffer.transfer(0) // detaching frees the memory without waiting for a collection
    this.#bytes += length
    if (this.#bytes < BYTES_PER_COLLECTION) return
    if (this.#nursery.isHeapMarked && this.#bytes < BYTES_WHILE_MARKING) return
    this.#bytes = 0
    this.#reuse.onCollection()
    this.#nursery.empty()
  }
}

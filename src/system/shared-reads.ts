/** One buffer for all socket reads of this thread. Without it, Node allocates memory twice for each read. */

/** Receives a read, which must be copied before the next begins. */
export const READ_BUFFER = Buffer.allocUnsafeSlow(64 * 1024)

/** Small copies share a slab. Node's own pool is eight times as large, and one kept chunk would keep all of it alive. */
const SLAB_BYTES = 8 * 1024
const SHARING_BYTES_MAX = SLAB_BYTES / 4

let slab = Buffer.allocUnsafeSlow(SLAB_BYTES)
let slabUsedBytes = 0

/** Returns a copy that no later read overwrites. */
export function copyRead(read: Uint8Array): Uint8Array {
  const copy = allocate(read.length)
  copy.set(read)
  return copy
}

function allocate(bytes: number): Buffer {
  if (bytes > SHARING_BYTES_MAX) return Buffer.allocUnsafeSlow(bytes)
  if (slabUsedBytes + bytes > SLAB_BYTES) {
    slab = Buffer.allocUnsafeSlow(SLAB_BYTES)
    slabUsedBytes = 0
  }
  slabUsedBytes += bytes
  return slab.subarray(slabUsedBytes - bytes, slabUsedBytes)
}

/** Decides when a connection sends a payload from the buffer that all its receivers share, instead of copying it into its own output. */
import { limits } from '../../../core/limits.ts'
import type { Publication } from '../../../core/publication.ts'
import { DIRECT_BYTES_MIN } from './output-buffer.ts'

/** Lasting copies of QoS 0 payloads, which are themselves valid only during their delivery. */
const copies = new WeakMap<Uint8Array, Buffer>()

/**
 * For a payload of at least `limits.sharedPayloadBytesMin`. Sharing takes a write of its own, which is cheap if the stream is already
 * buffering. Otherwise a medium-sized payload is shared only if it is known to have several receivers.
 */
export function isWorthSharing(byteCount: number, isRepeated: boolean, isBuffering: boolean): boolean {
  return (
    isBuffering || byteCount > limits.mediumPayloadBytesMax || (isRepeated && byteCount >= DIRECT_BYTES_MIN)
  )
}

/** Returns the publication's payload or properties in a buffer that does not change, and that is the same for all receivers. */
export function lastingPayload({ payload, qos }: Publication, bytes = payload): Uint8Array {
  if (qos > 0) return bytes
  const known = copies.get(bytes)
  // The publisher may have reused its buffer for another message.
  if (known?.equals(bytes) === true) return known
  const copy = Buffer.from(bytes)
  copies.set(bytes, copy)
  return copy
}

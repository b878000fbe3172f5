import { hash } from 'node:crypto'
import { crc32 } from '@node-rs/crc32'
import { limits } from '../../../core/limits.ts'
import type { Publication } from '../../../core/publication.ts'

/** Twice the number of shareable messages that a session's queue holds by default. */
const FINGERPRINTS_MAX = 16_384

/**
 * Selects the payloads that are worth sharing, and computes their digests. A medium-sized payload qualifies from its message's second copy
 * on, so that a message with one receiver needs neither a digest nor a second row.
 */
export class PayloadDigests {
  readonly #digests = new WeakMap<Uint8Array, string>()
  /** The fingerprints of recent messages that were stored with their payload. A collision only shares a payload needlessly. */
  #copied = new Set<number>()

  /** Returns undefined if the payload is not worth sharing. With `isStored`, the call counts as a copy of the message. */
  of(payload: Uint8Array, { id }: Publication, isStored: boolean): string | undefined {
    if (payload.length < limits.sharedPayloadBytesMin) return undefined
    const known = this.#digests.get(payload)
    if (known !== undefined) return known
    if (payload.length <= limits.mediumPayloadBytesMax) {
      const fingerprint = crc32(payload, (id?.number ?? 0) >>> 0)
      if (!this.#copied.has(fingerprint)) {
        if (this.#copied.size >= FINGERPRINTS_MAX) this.#copied = new Set()
        if (isStored) this.#copied.add(fingerprint)
        return undefined
      }
    }
    const digest = hash('sha256', payload, 'base64url')
    this.remember(payload, digest)
    return digest
  }

  remember(payload: Uint8Array, digest: string): void {
    this.#digests.set(payload, digest)
  }
}

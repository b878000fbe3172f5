import { allocate, BODY_AT, bodyEnd, seal, unseal } from '../record-seal.ts'

/**
 * The key of a shared payload is this prefix and its digest, and the record's body is the payload. Older releases replicate every key that
 * begins with `seen`, and otherwise ignore these rows.
 */
export const PAYLOADS_PREFIX = 'seen-payloads/'

/** Takes the place of the payload in a queued message's row. */
export interface PayloadReference {
  /** SHA-256 of the payload, in base64url. */
  readonly digest: string
  readonly length: number
}

const DIGEST_BYTES = 32
export const REFERENCE_BYTES = DIGEST_BYTES + 4

export function payloadKey({ digest }: PayloadReference): string {
  return PAYLOADS_PREFIX + digest
}

export function encodePayload(key: string, payload: Uint8Array): Uint8Array {
  const row = allocate('shared payload', payload.length)
  row.set(payload, BODY_AT)
  return seal(key, row)
}

/** Returns a view into `row`. Throws STORE_CORRUPT. */
export function decodePayload(key: string, row: Uint8Array): Uint8Array {
  return unseal(key, row, 'shared payload', 0).subarray(BODY_AT, bodyEnd(row))
}

export function encodeReference({ digest, length }: PayloadReference): Uint8Array {
  const bytes = Buffer.allocUnsafe(REFERENCE_BYTES)
  bytes.write(digest, 'base64url')
  bytes.writeUInt32BE(length, DIGEST_BYTES)
  return bytes
}

export function decodeReference(encoded: Uint8Array): PayloadReference {
  const bytes = Buffer.from(encoded)
  return { digest: bytes.toString('base64url', 0, DIGEST_BYTES), length: bytes.readUInt32BE(DIGEST_BYTES) }
}

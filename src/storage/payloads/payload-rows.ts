import { sealBody, unsealBody } from '../record-seal.ts'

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
  /** The length of the message's properties if they precede its payload in the shared row; otherwise 0 or absent. */
  readonly propertyBytes?: number
}

const DIGEST_BYTES = 32
const REFERENCE_BYTES = DIGEST_BYTES + 4

export function payloadKey({ digest }: PayloadReference): string {
  return PAYLOADS_PREFIX + digest
}

export function encodePayload(key: string, payload: Uint8Array): Uint8Array {
  return sealBody(key, 'shared payload', payload)
}

/** Returns a view into `row`. Throws STORE_CORRUPT. */
export function decodePayload(key: string, row: Uint8Array): Uint8Array {
  return unsealBody(key, row, 'shared payload')
}

export function encodeReference({ digest, length, propertyBytes = 0 }: PayloadReference): Uint8Array {
  const bytes = Buffer.allocUnsafe(REFERENCE_BYTES + (propertyBytes > 0 ? 4 : 0))
  bytes.write(digest, 'base64url')
  bytes.writeUInt32BE(length, DIGEST_BYTES)
  if (propertyBytes > 0) bytes.writeUInt32BE(propertyBytes, REFERENCE_BYTES)
  return bytes
}

/** Returns undefined if the length is wrong. */
export function decodeReference(encoded: Uint8Array): PayloadReference | undefined {
  const hasProperties = encoded.length === REFERENCE_BYTES + 4
  if (encoded.length !== REFERENCE_BYTES && !hasProperties) return undefined
  const bytes = Buffer.from(encoded)
  return {
    digest: bytes.toString('base64url', 0, DIGEST_BYTES),
    length: bytes.readUInt32BE(DIGEST_BYTES),
    propertyBytes: hasProperties ? bytes.readUInt32BE(REFERENCE_BYTES) : 0,
  }
}

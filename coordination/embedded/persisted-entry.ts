import { GrapevineError } from '../../core/errors.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'

const HEADER_BYTES = 16

/** Encodes a revision as 8 big-endian bytes. */
export function encodeRevision(revision: number): Uint8Array {
  const bytes = new Uint8Array(8)
  new DataView(bytes.buffer).setBigUint64(0, BigInt(revision))
  return bytes
}

/** Decodes the output of `encodeRevision`. Throws STORE_CORRUPT, naming `storeKey`, if it is malformed. */
export function decodeRevision(storeKey: string, bytes: Uint8Array): number {
  if (bytes.byteLength !== 8) throw corrupt(storeKey)
  return revisionAt(storeKey, bytes, 0)
}

/** Encodes create revision, mod revision and value. The key and lease are not included. */
export function encodeEntry({ createRevision, modRevision, value }: CoordinationEntry): Uint8Array {
  const bytes = new Uint8Array(HEADER_BYTES + value.byteLength)
  const view = new DataView(bytes.buffer)
  view.setBigUint64(0, BigInt(createRevision))
  view.setBigUint64(8, BigInt(modRevision))
  bytes.set(value, HEADER_BYTES)
  return bytes
}

/** Decodes the output of `encodeEntry`. Throws STORE_CORRUPT, naming `storeKey`, if it is malformed. */
export function decodeEntry(storeKey: string, key: string, bytes: Uint8Array): CoordinationEntry {
  if (bytes.byteLength < HEADER_BYTES) throw corrupt(storeKey)
  const createRevision = revisionAt(storeKey, bytes, 0)
  const modRevision = revisionAt(storeKey, bytes, 8)
  if (createRevision > modRevision) throw corrupt(storeKey)
  return { key, value: bytes.slice(HEADER_BYTES), createRevision, modRevision, leaseId: '0' }
}

function revisionAt(storeKey: string, bytes: Uint8Array, offset: number): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const revision = Number(view.getBigUint64(offset))
  if (!Number.isSafeInteger(revision) || revision < 1) throw corrupt(storeKey)
  return revision
}

export function corrupt(storeKey: string): GrapevineError {
  return new GrapevineError(
    'STORE_CORRUPT',
    `the local store's entry ${JSON.stringify(storeKey)} is not a coordination record; restore the data directory from a backup, or remove it to start empty`,
  )
}

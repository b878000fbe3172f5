import { crc32 } from '@node-rs/crc32'
import { GrapevineError } from '../../core/errors.ts'

/*
 * The checksummed envelope of every journal record.
 *
 * Layout, in all versions: version (1 byte), kind (1), body, and a CRC-32 (4) of the UTF-8 key followed by all
 * preceding bytes. This detects a record that was torn, modified or moved to another key, and distinguishes a newer
 * version from corruption. Numbers are big-endian; integers beyond 32 bits are IEEE doubles, exact to 2^53.
 */

const VERSION = 6
/** The version of subscription lists and payload references, so that a release without them reports newer data instead of damage. */
const EXTENDED_VERSION = 7
/**
 * The oldest version that is still read. Version 2 has no publication ids, version 3 no publisher in outbox messages,
 * version 4 no 'large retained entry' records, and version 5 no shared subscription in queued messages.
 */
const VERSION_READ_MIN = 2
const kinds = {
  session: 1,
  subscription: 2,
  'queued message': 3,
  'released message': 4,
  'received identifier': 5,
  will: 6,
  'retained message': 7,
  'outbox message': 8,
  'retained entry': 9,
  time: 10,
  'seen id': 11,
  'known publication': 12,
  life: 13,
  'large retained entry': 14,
  'coordination mark': 15,
  'changed keys': 16,
  'retained coverage': 17,
  'retained checkpoint': 18,
  'subscription list': 21,
  'disk position': 30,
  'watermark list': 40,
  'shared payload': 50,
  'queued reference': 51,
  'webhook events': 70,
  'webhook state': 71,
  'loss record': 80,
} as const
type Kind = keyof typeof kinds

/** Offset of the body in every record, after the version and the kind. */
export const BODY_AT = 2
const CHECKSUM_BYTES = 4

function versionOf(kind: Kind): number {
  return kind === 'subscription list' || kind === 'queued reference' ? EXTENDED_VERSION : VERSION
}

/** Allocates a record. The caller fills in the body from byte 2 on, then calls `seal`. */
export function allocate(kind: Kind, bodyBytes: number): Buffer {
  const bytes = Buffer.allocUnsafe(BODY_AT + bodyBytes + CHECKSUM_BYTES)
  bytes[0] = versionOf(kind)
  bytes[1] = kinds[kind]
  return bytes
}

/** Fills in the checksum; returns the same bytes. */
export function seal(key: string, bytes: Buffer): Buffer {
  const end = bodyEnd(bytes)
  bytes.writeUInt32BE(checksumOf(key, bytes, end), end)
  return bytes
}

/**
 * Verifies checksum, version, kind and minimum body length, and returns the whole record. Throws `GrapevineError` STORE_CORRUPT
 * naming the key.
 */
export function unseal(key: string, record: Uint8Array, kind: Kind, bodyBytesMin: number): Buffer {
  const bytes = Buffer.isBuffer(record)
    ? record
    : Buffer.from(record.buffer, record.byteOffset, record.byteLength)
  const end = bodyEnd(bytes)
  if (end < BODY_AT || bytes.readUInt32BE(end) !== checksumOf(key, bytes, end)) {
    throw corrupt(key, 'its checksum is wrong')
  }
  const version = bytes.readUInt8(0)
  if (version > versionOf(kind)) {
    throw new GrapevineError(
      'STORE_CORRUPT',
      `the stored record ${JSON.stringify(key)} was written by a newer Grapevine (record version ${version}, ` +
        `this version supports up to ${versionOf(kind)}); start the newer version again, or move the data directory away to start empty`,
    )
  }
  if (version < VERSION_READ_MIN || !isKind(bytes, kind) || end - BODY_AT < bodyBytesMin) {
    throw corrupt(key, `it is not the record of a ${kind}`)
  }
  return bytes
}

/** Returns a sealed record with a copy of `body`. */
export function sealBody(key: string, kind: Kind, body: Uint8Array): Buffer {
  const bytes = allocate(kind, body.length)
  bytes.set(body, BODY_AT)
  return seal(key, bytes)
}

/** Like `unseal`, but returns a view of the body. */
export function unsealBody(key: string, record: Uint8Array, kind: Kind): Buffer {
  return unseal(key, record, kind, 0).subarray(BODY_AT, bodyEnd(record))
}

/** True if the record is sealed and undamaged, whatever its kind and version. */
export function hasValidChecksum(key: string, record: Uint8Array): boolean {
  const end = bodyEnd(record)
  if (end < BODY_AT) return false
  const stored = new DataView(record.buffer, record.byteOffset).getUint32(end)
  return stored === checksumOf(key, record, end)
}

/** Up to this length, a loop is faster than a native call. */
const SHORT_BYTES = 96
const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => ~crc32(Uint8Array.of(byte), 0xffff_ffff))
/** The index of each `CRC_TABLE` entry by its top byte, which is unique. */
const CRC_INDEXES = Uint8Array.from({ length: 256 }, (_, top) =>
  CRC_TABLE.findIndex(crc => crc >>> 24 === top),
)

/** CRC-32 of the key's UTF-8 followed by the bytes before `end`. */
function checksumOf(key: string, bytes: Uint8Array, end: number): number {
  let crc = ~keyChecksumOf(key)
  if (end <= SHORT_BYTES) {
    for (let i = 0; i < end; i++)
      crc = (CRC_TABLE[(crc ^ (bytes[i] as number)) & 255] as number) ^ (crc >>> 8)
    return ~crc >>> 0
  }
  // Including the bytes from `end` on and then undoing them is cheaper than allocating a view without them.
  crc = ~crc32(bytes, ~crc >>> 0)
  for (let i = bytes.length - 1; i >= end; i--) {
    const index = CRC_INDEXES[crc >>> 24] as number
    crc = ((crc ^ (CRC_TABLE[index] as number)) << 8) | (index ^ (bytes[i] as number))
  }
  return ~crc >>> 0
}

function keyChecksumOf(key: string): number {
  if (key.length > SHORT_BYTES) return crc32(Buffer.from(key))
  let crc = -1
  for (let i = 0; i < key.length; i++) {
    const unit = key.charCodeAt(i)
    if (unit >= 0x80) return crc32(Buffer.from(key))
    crc = (CRC_TABLE[(crc ^ unit) & 255] as number) ^ (crc >>> 8)
  }
  return ~crc >>> 0
}

/** True if the record's kind byte matches. The checksum is not verified. */
export function isKind(record: Uint8Array, kind: Kind): boolean {
  return record[1] === kinds[kind]
}

export function bodyEnd(bytes: Uint8Array): number {
  return bytes.length - CHECKSUM_BYTES
}

/** A record that no version can read, unlike one that a newer version wrote. */
export class DamagedRecordError extends GrapevineError {
  readonly key: string

  constructor(key: string, message: string) {
    super('STORE_CORRUPT', message)
    this.key = key
  }
}

/** Returns a STORE_CORRUPT error. `reason` completes "the stored record … cannot be read (…)". */
export function corrupt(key: string, reason: string): GrapevineError {
  return new DamagedRecordError(
    key,
    `the stored record ${JSON.stringify(key)} cannot be read (${reason}), so this node's data cannot be trusted; ` +
      'restore the data directory from a backup, or move it away to start empty',
  )
}

export function bit(position: number, isSet: boolean): number {
  return isSet ? 1 << position : 0
}

export function hasBit(flags: number, position: number): boolean {
  return ((flags >> position) & 1) === 1
}

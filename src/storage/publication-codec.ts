import type { MessageId, Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { bit, bodyEnd, corrupt, hasBit } from './record-seal.ts'

/*
 * A publication at the end of a record's body:
 *
 *   flags (1: bits 0–1 QoS, 2 retain, 3 has properties, 4 expires, 5 has an id), expires at (8), topic (2 + n),
 *   publisher (2 + n), properties (4 + n), with bit 5 the id's incarnation (8) and number (8), payload (the rest)
 *
 * Records of version 2 have no ids.
 */

export const PUBLICATION_BYTES_MIN = 17
const ID_BYTES = 16
/** Up to this length, a loop writes ASCII faster than a native call. */
const LOOP_CHARS_MAX = 48

export function publicationBytes({ topic, publisher, properties, payload, id }: Publication): number {
  return (
    PUBLICATION_BYTES_MIN +
    Buffer.byteLength(topic) +
    (publisher === '' ? 0 : Buffer.byteLength(publisher)) +
    (properties?.length ?? 0) +
    (id === undefined ? 0 : ID_BYTES) +
    payload.length
  )
}

/** Writes exactly `publicationBytes(publication)` bytes at `start`. */
export function writePublication(bytes: Buffer, start: number, publication: Publication): void {
  const { topic, payload, qos, retain, properties, expiresAtMs, publisher, id } = publication
  bytes[start] =
    qos |
    bit(2, retain) |
    bit(3, properties !== undefined) |
    bit(4, expiresAtMs !== undefined) |
    bit(5, id !== undefined)
  let at = bytes.writeDoubleBE(expiresAtMs ?? 0, start + 1)
  at = writeText(bytes, at, topic)
  at = writeText(bytes, at, publisher)
  at = bytes.writeUInt32BE(properties?.length ?? 0, at)
  if (properties !== undefined) {
    bytes.set(properties, at)
    at += properties.length
  }
  if (id !== undefined) {
    at = bytes.writeDoubleBE(id.incarnation, at)
    at = bytes.writeDoubleBE(id.number, at)
  }
  bytes.set(payload, at)
}

/**
 * Reads a publication that fills a record's body from `start` on; call `unseal` first. Its payload and properties are views into
 * `bytes`. Throws `GrapevineError` STORE_CORRUPT naming the key.
 */
export function readPublication(key: string, bytes: Buffer, start: number): Publication {
  const end = bodyEnd(bytes)
  if (start + PUBLICATION_BYTES_MIN > end) throw corrupt(key, 'its length fields are inconsistent')
  const flags = bytes.readUInt8(start)
  const [topic, publisherStart] = readText(key, bytes, start + 9)
  const [publisher, lengthStart] = readText(key, bytes, publisherStart)
  const propertiesStart = lengthStart + 4
  const propertiesEnd = propertiesStart <= end ? propertiesStart + bytes.readUInt32BE(lengthStart) : Infinity
  const hasId = hasBit(flags, 5)
  const payloadStart = propertiesEnd + (hasId ? ID_BYTES : 0)
  if (payloadStart > end) throw corrupt(key, 'its length fields are inconsistent')
  const publication: Omit<Publication, 'id'> & { id?: MessageId } = {
    topic,
    payload: bytes.subarray(payloadStart, end),
    qos: qosOf(key, flags & 3),
    retain: hasBit(flags, 2),
    properties: hasBit(flags, 3) ? bytes.subarray(propertiesStart, propertiesEnd) : undefined,
    expiresAtMs: hasBit(flags, 4) ? bytes.readDoubleBE(start + 1) : undefined,
    publisher,
  }
  if (hasId) {
    const incarnation = bytes.readDoubleBE(propertiesEnd)
    publication.id = { incarnation, number: bytes.readDoubleBE(propertiesEnd + 8) }
  }
  return publication
}

export function qosOf(key: string, value: number): QoS {
  if (value === 0 || value === 1 || value === 2) return value
  throw corrupt(key, `its QoS is ${value}`)
}

/** Writes a length-prefixed UTF-8 string and returns its end offset. */
export function writeText(bytes: Buffer, at: number, text: string): number {
  const length = writeUtf8(bytes, at + 2, text)
  bytes.writeUInt16BE(length, at)
  return at + 2 + length
}

function writeUtf8(bytes: Buffer, at: number, text: string): number {
  if (text.length > LOOP_CHARS_MAX) return bytes.write(text, at)
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i)
    if (unit >= 0x80) return bytes.write(text, at)
    bytes[at + i] = unit
  }
  return text.length
}

/**
 * Reads a length-prefixed string and returns it with its end offset. Throws `GrapevineError` STORE_CORRUPT naming the
 * key.
 */
export function readText(key: string, bytes: Buffer, start: number): readonly [text: string, end: number] {
  const end = start + 2 <= bodyEnd(bytes) ? start + 2 + bytes.readUInt16BE(start) : Infinity
  if (end > bodyEnd(bytes)) throw corrupt(key, 'its length fields are inconsistent')
  return [bytes.toString('utf8', start + 2, end), end]
}

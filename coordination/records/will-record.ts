/**
 * Encoding of wills in the coordination store (`wills/…` and `firing/…`), where they survive their owner. Sizes are in bytes:
 *
 *   version (1: always 1), flags (1: bits 0–1 QoS, 2 retain, 3 has properties, 4 has message expiry, 5 has a due time,
 *   6 left out, 7 has an identity), id incarnation (8), id number (8), delay s (4), message expiry s (4), due at wall ms (8),
 *   then, unless left out: topic (2 + n), publisher (2 + n), properties (2 + n), payload (the rest)
 *
 * With an identity, the publisher field holds `$in-process/` and the JSON array [client id, identity]. Release 0.2.0 ignores that flag, and
 * publishes such a will as a message from no network client. An identity that is too large is omitted.
 * A will over WILL_BYTES_MAX or over its node's total (`WillBudget`) is left out: only the header is stored, followed by one byte which
 * says that the owner's journal has the will. Releases up to 0.7.0 omit that byte. Numbers are big-endian; the 8-byte ones are doubles.
 */
import { ByteReader, malformed } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { IN_PROCESS_ID_PREFIX } from '../../core/in-process.ts'
import type { StoredIdentity, WillRecord } from '../../core/ports/storage/session-journal.ts'
import type { MessageId } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'

export interface StoredWill {
  /** Undefined if only the header was stored: the will was too large or over the node's budget. */
  readonly will: WillRecord | undefined
  readonly id: MessageId
  /** When the will is due, in wall clock ms; undefined while its client is connected. */
  readonly dueAtMs: number | undefined
}

/** Maximum encoded size of a will stored in full. 10 million wills of this size take 41 GB; at 100–200 B, 1–2 GB. */
export const WILL_BYTES_MAX = 4096
/** Separate from `WILL_BYTES_MAX`, so that a client cannot avoid the ACL by choosing the size of its will. */
const IDENTITY_BYTES_MAX = 16_384

const VERSION = 1
const HEADER_BYTES = 34
/** The size of a will that is left out. Every whole will is larger. */
export const LEFT_OUT_BYTES = HEADER_BYTES + 1
const DELAY_AT = 18
const DUE_AT = 26
const RETAIN = 4
const PROPERTIES = 8
const EXPIRES = 16
const DUE = 32
const LEFT_OUT = 64
const IDENTITY = 128

/**
 * Encodes a will for the coordination store; one longer than `bytesMax` (at most WILL_BYTES_MAX) becomes a header only.
 * `dueAtMs` is wall clock ms, set once the client has disconnected.
 */
export function encodeWill(
  record: WillRecord,
  id: MessageId,
  dueAtMs?: number,
  bytesMax = WILL_BYTES_MAX,
): Uint8Array {
  const { publication, messageExpirySeconds, delaySeconds, identity } = record
  const topic = new TextEncoder().encode(publication.topic)
  const publisher = new TextEncoder().encode(publication.publisher)
  const properties = publication.properties ?? new Uint8Array(0)
  const parts = [topic, publisher, properties]
  const size = parts.reduce((sum, part) => sum + 2 + part.length, HEADER_BYTES + publication.payload.length)
  const isLeftOut = size > bytesMax
  const identified =
    identity && Buffer.from(IN_PROCESS_ID_PREFIX + JSON.stringify([publication.publisher, identity]))
  const hasIdentity = identified !== undefined && identified.length <= IDENTITY_BYTES_MAX && !isLeftOut
  if (hasIdentity) parts[1] = identified
  const flags =
    publication.qos |
    (publication.retain ? RETAIN : 0) |
    (publication.properties === undefined ? 0 : PROPERTIES) |
    (messageExpirySeconds === undefined ? 0 : EXPIRES) |
    (dueAtMs === undefined ? 0 : DUE) |
    (isLeftOut ? LEFT_OUT : 0) |
    (hasIdentity ? IDENTITY : 0)
  const writer = new ByteWriter().uint8(VERSION).uint8(flags).double(id.incarnation).double(id.number)
  writer.uint32(delaySeconds).uint32(messageExpirySeconds ?? 0)
  writer.double(dueAtMs ?? 0)
  if (isLeftOut) writer.uint8(1)
  else {
    for (const part of parts) writer.uint16(part.length).raw(part)
    writer.raw(publication.payload)
  }
  return writer.bytes().slice() // a view would keep the writer's pooled buffer alive
}

/** True if the will was left out, and its owner or the owner's replica publishes it from the journal. */
export function isLeftToJournal(bytes: Uint8Array): boolean {
  return bytes.length === LEFT_OUT_BYTES
}

/**
 * Returns a copy of a decodable will that is marked as due: it has no delay, and its due time is a time by which its node had failed. A
 * leader of any release publishes such a will, whoever owns the session now.
 */
export function marked(bytes: Uint8Array, deadAtMs: number): Uint8Array {
  const copy = new Uint8Array(bytes)
  const view = new DataView(copy.buffer)
  view.setUint8(1, view.getUint8(1) | DUE)
  view.setUint32(DELAY_AT, 0)
  view.setFloat64(DUE_AT, deadAtMs)
  return copy
}

/** Returns the delay of a decodable will, even of one that is left out. */
export function delayMsOf(bytes: Uint8Array): number {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length).getUint32(DELAY_AT) * 1000
}

/** Returns the time with which the will was `marked`, if it was. */
export function markedAtMs(bytes: Uint8Array): number | undefined {
  if (bytes.length < HEADER_BYTES) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  return (view.getUint8(1) & DUE) !== 0 && view.getUint32(DELAY_AT) === 0
    ? view.getFloat64(DUE_AT)
    : undefined
}

/** Returns undefined if malformed or of another version. Payload and properties are views into `bytes`. */
export function decodeWill(bytes: Uint8Array): StoredWill | undefined {
  return new ByteReader(bytes).readAll(readWill)
}

function readWill(reader: ByteReader): StoredWill | undefined {
  if (reader.uint8() !== VERSION) return undefined
  const flags = reader.uint8()
  const qos = (flags & 3) === 3 ? malformed() : ((flags & 3) as QoS)
  const id = { incarnation: reader.integer(1), number: reader.integer(1) }
  const [delaySeconds, expirySeconds, dueMs] = [reader.uint32(), reader.uint32(), reader.double()]
  const dueAtMs = (flags & DUE) === 0 ? undefined : dueMs
  if ((flags & LEFT_OUT) !== 0) {
    reader.rest()
    return { will: undefined, id, dueAtMs }
  }
  const readPart = (): Uint8Array => reader.raw(reader.uint16())
  const [topic, publisher, properties] = [readPart(), readPart(), readPart()]
  const text = new TextDecoder('utf-8', { ignoreBOM: true })
  const publication = {
    topic: text.decode(topic),
    payload: reader.rest(),
    qos,
    retain: (flags & RETAIN) !== 0,
    properties: (flags & PROPERTIES) === 0 ? undefined : properties,
    expiresAtMs: undefined,
    publisher: text.decode(publisher),
    id,
  }
  const messageExpirySeconds = (flags & EXPIRES) === 0 ? undefined : expirySeconds
  const will = { publication, messageExpirySeconds, delaySeconds }
  const identified = (flags & IDENTITY) === 0 ? will : withIdentity(will)
  return identified && { will: identified, id, dueAtMs }
}

/** Splits the publisher field into the client id and the identity. Returns undefined if it is malformed. */
function withIdentity(will: WillRecord): WillRecord | undefined {
  try {
    const json = will.publication.publisher.slice(IN_PROCESS_ID_PREFIX.length)
    const [publisher, identity] = JSON.parse(json) as [unknown, StoredIdentity]
    if (typeof publisher !== 'string' || typeof (identity.grant ?? identity).username !== 'string')
      return undefined
    return { ...will, publication: { ...will.publication, publisher }, identity }
  } catch {
    return undefined
  }
}

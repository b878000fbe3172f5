/**
 * Encodes and decodes a forward: the PUBLISH frame of the "forward" channel (WIRE.md).
 *
 * One encoded PUBLISH can serve several peers: the sequence and remaining expiry time are at fixed offsets and are stamped
 * before each send. Input is untrusted: every length is checked.
 */
import { ByteWriter } from '../../core/byte-writer.ts'
import type { SharedTarget } from '../../core/ports/routing.ts'
import type { MessageId, Publication, RetainedStamp } from '../../core/publication.ts'
import type { TraceContext } from '../../core/ports/tracing.ts'
import type { QoS } from '../../core/qos.ts'
import { eligibility, type Eligibility } from '../../core/shared-members.ts'
import { frameKind } from './forward-frames.ts'
import {
  decodeText,
  readUint16,
  readUint32,
  readUint64,
  writeUint16,
  writeUint32,
  writeUint64,
} from './frame-fields.ts'

const QOS_MASK = 0b0000_0011
const RETAIN = 0b0000_0100
const PROPERTIES = 0b0000_1000
const EXPIRY = 0b0001_0000
const ID = 0b0010_0000
const STAMP = 0b0100_0000
const SHARED = 0b1000_0000

const SEQUENCE_OFFSET = 2
/** Offset of `Publication.resizeNumber`, which identifies the latest resize of a durable queue in effect on the node that routed it. */
const RESIZE_OFFSET = 10
const EXPIRY_OFFSET = 12
const FIXED_BYTES = 18
/** Size of an encoded message id or retained stamp: two 8-byte numbers. */
const PAIR_BYTES = 16
const TRACE_ID_BYTES = 16
const SPAN_ID_BYTES = 8
const CONTEXT_BYTES = TRACE_ID_BYTES + SPAN_ID_BYTES
const NO_BYTES = new Uint8Array(0)
const TWO_32 = 2 ** 32

/**
 * Encodes a PUBLISH frame for the shared subscriptions or durable queue that `target` selects or, without it, for ordinary subscribers.
 * `stampPublish` fills in the sequence and expiry. With `trace`, the frame carries the trace context.
 */
export function encodePublish(
  publication: Publication,
  target?: SharedTarget,
  trace?: TraceContext,
): Uint8Array {
  const { topic, payload, properties, qos, retain, expiresAtMs, id, stamp } = publication
  const topicLength = Buffer.byteLength(topic)
  const idBytes = id === undefined ? 0 : PAIR_BYTES
  const stampBytes = stamp === undefined ? 0 : PAIR_BYTES
  const targetBytes = target === undefined ? NO_BYTES : encodeTarget(target, publication)
  const propertyBytes = properties === undefined ? 0 : 4 + properties.length
  const contextBytes = trace === undefined ? 0 : CONTEXT_BYTES
  // Use Buffer's pool: allocating a Uint8Array costs more than filling it. Every byte is written, so no stale data leaks.
  const frame = Buffer.allocUnsafe(
    FIXED_BYTES +
      contextBytes +
      2 +
      topicLength +
      idBytes +
      stampBytes +
      targetBytes.length +
      propertyBytes +
      payload.length,
  )
  frame[0] = trace === undefined ? frameKind.publish : frameKind.tracedPublish
  frame[1] =
    qos |
    (retain ? RETAIN : 0) |
    (properties === undefined ? 0 : PROPERTIES) |
    (expiresAtMs === undefined ? 0 : EXPIRY) |
    (id === undefined ? 0 : ID) |
    (stamp === undefined ? 0 : STAMP) |
    (target === undefined ? 0 : SHARED)
  frame.writeUInt16BE(publication.resizeNumber ?? 0, RESIZE_OFFSET)
  stampPublish(frame, 0, 0)
  let at = FIXED_BYTES
  if (trace !== undefined) {
    frame.set(Buffer.from(trace.traceId + trace.spanId, 'hex'), at)
    at += CONTEXT_BYTES
  }
  frame[at++] = topicLength >> 8
  frame[at++] = topicLength & 0xff
  at += frame.write(topic, at)
  if (id !== undefined) {
    writeUint64(frame, at, id.incarnation)
    writeUint64(frame, at + 8, id.number)
    at += PAIR_BYTES
  }
  if (stamp !== undefined) {
    writeUint64(frame, at, stamp.time)
    writeUint64(frame, at + 8, stamp.origin)
    at += PAIR_BYTES
  }
  if (targetBytes.length > 0) {
    frame.set(targetBytes, at)
    at += targetBytes.length
  }
  if (properties !== undefined) {
    writeUint32(frame, at, properties.length)
    frame.set(properties, at + 4)
    at += propertyBytes
  }
  frame.set(payload, at)
  return frame
}

/** Separates a group name from the optional hash of the publisher's client id (`sticky` strategy). No group name contains it. */
const KEY_MARK = '\0'
/** Precedes the target's `Eligibility`: which members may receive the message. */
const AMONG_MARK = '~'
/** Follows the hash if the publication `isBacklog`. */
const BACKLOG_MARK = '!'
/** A longer group name leaves no room for a full hash and all marks under the two-byte length, so all its publishers share the hash 0. */
const HASHED_GROUP_BYTES_MAX = 0xffff - 12

function encodeTarget(target: SharedTarget, { publisherKey, isBacklog }: Publication): Uint8Array {
  const { group, filter, among } = target
  const isTooLong = publisherKey !== undefined && Buffer.byteLength(group) > HASHED_GROUP_BYTES_MAX
  const key = isTooLong ? '0' : publisherKey?.toString(16)
  const marks =
    (isBacklog === true ? BACKLOG_MARK : '') + (among === undefined ? '' : `${AMONG_MARK}${among}`)
  const rest = marks === '' ? key : `${key ?? 0}${marks}`
  const name = rest === undefined ? group : group + KEY_MARK + rest
  return new ByteWriter().text(name).text(filter).bytes()
}

/** Writes the per-send fields: the peer's sequence (0 at QoS 0) and the remaining expiry time. */
export function stampPublish(frame: Uint8Array, sequence: number, remainingMs: number): void {
  writeUint64(frame, SEQUENCE_OFFSET, sequence)
  writeUint16(frame, EXPIRY_OFFSET, Math.floor(remainingMs / TWO_32))
  writeUint32(frame, EXPIRY_OFFSET + 2, remainingMs % TWO_32)
}

/** True if a PUBLISH frame is addressed to shared subscriptions or a durable queue instead of ordinary subscribers. */
export function isForGroup(frame: Uint8Array): boolean {
  return ((frame[1] as number) & SHARED) !== 0
}

/** Returns the group name of the target of a PUBLISH frame that this node encoded, with any `KEY_MARK` suffix. */
export function targetGroupOf(frame: Uint8Array): string | undefined {
  return isForGroup(frame) ? readText(frame, targetOffset(frame)) : undefined
}

/** Returns a copy of a PUBLISH frame with a target, addressed to ordinary subscribers instead. */
export function withoutTarget(frame: Uint8Array): Uint8Array {
  const start = targetOffset(frame)
  const end = textEnd(frame, textEnd(frame, start))
  const copy = Buffer.concat([frame.subarray(0, start), frame.subarray(end)])
  copy[1] = (frame[1] as number) & ~SHARED
  return copy
}

/** Returns a copy of a PUBLISH frame whose expiry time, which `stampPublish` writes, is in effect. */
export function withExpiry(frame: Uint8Array): Uint8Array {
  const copy = Buffer.from(frame)
  copy[1] = (frame[1] as number) | EXPIRY
  return copy
}

function targetOffset(frame: Uint8Array): number {
  const flags = frame[1] as number
  const topicAt = FIXED_BYTES + (frame[0] === frameKind.tracedPublish ? CONTEXT_BYTES : 0)
  return textEnd(frame, topicAt) + (flags & ID ? PAIR_BYTES : 0) + (flags & STAMP ? PAIR_BYTES : 0)
}

export function isPublish(frame: Uint8Array): boolean {
  return frame[0] === frameKind.publish || frame[0] === frameKind.tracedPublish
}

/** Returns the id, if any, of a PUBLISH frame that this node encoded or has validated. */
export function idOf(frame: Uint8Array): MessageId | undefined {
  if (!isPublish(frame) || ((frame[1] as number) & ID) === 0) return undefined
  const topicAt = FIXED_BYTES + (frame[0] === frameKind.tracedPublish ? CONTEXT_BYTES : 0)
  return readId(frame, textEnd(frame, topicAt))
}

/** Returns the topic of a PUBLISH frame that this node encoded or has validated. */
export function topicOf(frame: Uint8Array): string {
  return readText(frame, FIXED_BYTES + (frame[0] === frameKind.tracedPublish ? CONTEXT_BYTES : 0)) ?? ''
}

export function traceContextOf(frame: Uint8Array): TraceContext | undefined {
  if (frame[0] !== frameKind.tracedPublish || frame.length < FIXED_BYTES + CONTEXT_BYTES) return undefined
  const hex = Buffer.from(frame.subarray(FIXED_BYTES, FIXED_BYTES + CONTEXT_BYTES)).toString('hex')
  return { traceId: hex.slice(0, 2 * TRACE_ID_BYTES), spanId: hex.slice(2 * TRACE_ID_BYTES) }
}

/** True if a PUBLISH frame has an expiry time, so that decoding it needs the current time. */
export function expires(frame: Uint8Array): boolean {
  return ((frame[1] as number) & EXPIRY) !== 0
}

export function qosOf(frame: Uint8Array): number {
  return (frame[1] as number) & QOS_MASK
}

export interface ForwardedPublish {
  /** The sender's sequence number for this peer; 0 at QoS 0. */
  readonly sequence: number
  /** At QoS 0 its payload and properties are views into the frame; at QoS ≥ 1 copies. */
  readonly publication: Publication
  /** Selects the shared subscriptions or durable queue that the publication is for; undefined for ordinary subscribers. */
  readonly target: SharedTarget | undefined
}

type Optional = 'id' | 'stamp' | 'publisherKey' | 'isBacklog' | 'resizeNumber'

/**
 * Returns undefined if the frame is malformed. `nowMs` is added to the frame's remaining expiry time, if any. At QoS 0, or without
 * `copiesPayload`, the payload is a view into the frame.
 */
export function decodePublish(
  frame: Uint8Array,
  nowMs: number,
  publisher = '',
  copiesPayload = true,
): ForwardedPublish | undefined {
  if (!isPublish(frame)) return undefined
  const topicAt = FIXED_BYTES + (frame[0] === frameKind.tracedPublish ? CONTEXT_BYTES : 0)
  if (frame.length < topicAt + 2) return undefined
  const flags = frame[1] as number
  const qos = flags & QOS_MASK
  if (qos === 3) return undefined
  const sequence = readUint64(frame, SEQUENCE_OFFSET)
  if (sequence > 0 !== qos > 0) return undefined
  const topic = readText(frame, topicAt)
  if (topic === undefined || topic === '') return undefined
  let at = textEnd(frame, topicAt)
  let id: MessageId | undefined
  if ((flags & ID) !== 0) {
    id = readId(frame, at)
    if (id === undefined) return undefined
    at += PAIR_BYTES
  }
  let stamp: RetainedStamp | undefined
  if ((flags & STAMP) !== 0) {
    const pair = readPair(frame, at)
    if (pair === undefined) return undefined
    stamp = { time: pair[0], origin: pair[1] }
    at += PAIR_BYTES
  }
  let target: SharedTarget | undefined
  let publisherKey: number | undefined
  let isBacklog = false
  if ((flags & SHARED) !== 0) {
    const name = readText(frame, at)
    const filterAt = textEnd(frame, at)
    const filter = readText(frame, filterAt)
    if (name === undefined || filter === undefined) return undefined
    const mark = name.indexOf(KEY_MARK)
    const group = mark === -1 ? name : name.slice(0, mark)
    if (mark !== -1) {
      publisherKey = Number.parseInt(name.slice(mark + 1), 16)
      if (!(publisherKey >= 0 && publisherKey < TWO_32)) return undefined
      isBacklog = name.includes(BACKLOG_MARK, mark)
    }
    const among = mark === -1 ? undefined : amongOf(name)
    target = among === undefined ? { group, filter } : { group, filter, among }
    at = textEnd(frame, filterAt)
  }
  let properties: Uint8Array | undefined
  if ((flags & PROPERTIES) !== 0) {
    if (at + 4 > frame.length) return undefined
    const end = at + 4 + readUint32(frame, at)
    if (end > frame.length) return undefined
    properties = frame.subarray(at + 4, end)
    at = end
  }
  const payload = frame.subarray(at)
  const publication: Omit<Publication, Optional> & { -readonly [key in Optional]?: Publication[key] } = {
    topic,
    payload: qos > 0 && copiesPayload ? Buffer.from(payload) : payload,
    qos: qos as QoS,
    retain: (flags & RETAIN) !== 0,
    properties: qos > 0 && properties !== undefined ? Buffer.from(properties) : properties,
    expiresAtMs: (flags & EXPIRY) !== 0 ? nowMs + readExpiry(frame) : undefined,
    publisher,
  }
  if (id !== undefined) publication.id = id
  if (stamp !== undefined) publication.stamp = stamp
  if (publisherKey !== undefined) publication.publisherKey = publisherKey
  if (isBacklog) publication.isBacklog = true
  const resizeNumber = readUint16(frame, RESIZE_OFFSET)
  if (resizeNumber > 0) publication.resizeNumber = resizeNumber
  return { sequence, publication, target }
}

/** Parses the `Eligibility` from an encoded group name. Returns undefined (any member) if it is absent or unknown. */
function amongOf(name: string): Eligibility | undefined {
  const mark = name.lastIndexOf(AMONG_MARK)
  if (mark < name.indexOf(KEY_MARK)) return undefined
  const among = Number(name.slice(mark + 1))
  return Number.isInteger(among) && among >= eligibility.ready && among < eligibility.any
    ? (among as Eligibility)
    : undefined
}

/** Reads a length-prefixed string. Returns undefined if it is truncated or not UTF-8. */
function readText(frame: Uint8Array, at: number): string | undefined {
  const end = textEnd(frame, at)
  return end <= frame.length ? decodeText(frame.subarray(at + 2, end)) : undefined
}

/** Returns the end offset of the string at `at`, or NaN if its length prefix is truncated. */
function textEnd(frame: Uint8Array, at: number): number {
  return at + 2 + (frame[at] as number) * 256 + (frame[at + 1] as number)
}

/** Returns undefined if the id is truncated or invalid. */
function readId(frame: Uint8Array, at: number): MessageId | undefined {
  const pair = readPair(frame, at)
  return pair && { incarnation: pair[0], number: pair[1] }
}

/** Reads two positive safe integers. Returns undefined if they are truncated or invalid. */
function readPair(frame: Uint8Array, at: number): readonly [number, number] | undefined {
  if (at + PAIR_BYTES > frame.length) return undefined
  const first = readUint64(frame, at)
  const second = readUint64(frame, at + 8)
  if (!Number.isSafeInteger(first) || !Number.isSafeInteger(second)) return undefined
  return first > 0 && second > 0 ? [first, second] : undefined
}

function readExpiry(frame: Uint8Array): number {
  return readUint16(frame, EXPIRY_OFFSET) * TWO_32 + readUint32(frame, EXPIRY_OFFSET + 2)
}

/*
 * The rows of the retained checkpoint (retained-checkpoint.ts).
 *
 * Head: the first segment's number (8), the number after the last (8), and the id of the store's opening (the rest).
 * Segment: a series of changes. Each has flags (1: bits 0–1 QoS, then those below) and the topic (2 + n). Unless it is a removal, the
 * stamp's time (8) and origin (8) and the payload size (4) follow, then the expiry (8) and the properties (4 + n) if their flags are set.
 */
import type { RetainedEntry, RetainedState } from '../../core/ports/retained.ts'
import { isAbsent, payloadBytesOf, tombstoneOf, withoutPayload } from '../../core/retained/retained-entry.ts'
import { qosOf, writeText } from './publication-codec.ts'
import { allocate, BODY_AT, bodyEnd, seal, unseal, sealBody } from './record-seal.ts'

/** A stored entry, or the topic of a removed one. */
export type RetainedChange = RetainedEntry | string

export interface CheckpointHead {
  readonly first: number
  readonly end: number
  readonly opening: string
}

const QOS = 3
const REMOVED = 4
const ABSENT = 8
const EXPIRES = 16
const HAS_PROPERTIES = 32
/** Size of a change with every optional field, apart from its topic and properties. */
const FIXED_BYTES_MAX = 35
const NO_PAYLOAD = new Uint8Array(0)

export function encodeHead(key: string, { first, end, opening }: CheckpointHead): Buffer {
  const bytes = allocate('retained checkpoint', 16 + Buffer.byteLength(opening))
  bytes.writeDoubleBE(first, BODY_AT)
  bytes.writeDoubleBE(end, BODY_AT + 8)
  bytes.write(opening, BODY_AT + 16)
  return seal(key, bytes)
}

export function decodeHead(key: string, value: Uint8Array): CheckpointHead {
  const bytes = unseal(key, value, 'retained checkpoint', 16)
  const opening = bytes.toString('utf8', BODY_AT + 16, bodyEnd(bytes))
  return { first: bytes.readDoubleBE(BODY_AT), end: bytes.readDoubleBE(BODY_AT + 8), opening }
}

export function encodeSegment(key: string, changes: readonly RetainedChange[]): Buffer {
  const body = Buffer.allocUnsafe(changes.reduce((sum, change) => sum + changeBytesMax(change), 0))
  let length = 0
  for (const change of changes) length = writeChange(body, length, change)
  return sealBody(key, 'retained checkpoint', body.subarray(0, length))
}

export function changeBytesMax(change: RetainedChange): number {
  // A UTF-16 code unit takes up to three bytes in UTF-8.
  if (typeof change === 'string') return FIXED_BYTES_MAX + 3 * change.length
  return changeBytesMax(change.topic) + (change.properties?.length ?? 0)
}

function writeChange(bytes: Buffer, start: number, change: RetainedChange): number {
  if (typeof change === 'string') return writeText(bytes, bytes.writeUInt8(REMOVED, start), change)
  const { topic, qos, stamp, expiresAtMs, properties } = change
  let flags = qos | (isAbsent(change) ? ABSENT : 0)
  let at = writeText(bytes, start + 1, topic)
  at = bytes.writeDoubleBE(stamp.time, at)
  at = bytes.writeDoubleBE(stamp.origin, at)
  at = bytes.writeUInt32BE(payloadBytesOf(change), at)
  if (expiresAtMs !== undefined) {
    flags |= EXPIRES
    at = bytes.writeDoubleBE(expiresAtMs, at)
  }
  if (properties !== undefined) {
    flags |= HAS_PROPERTIES
    at = bytes.writeUInt32BE(properties.length, at)
    bytes.set(properties, at)
    at += properties.length
  }
  bytes[start] = flags
  return at
}

/** Applies a segment's changes to `state`, and returns their number. */
export function replaySegment(key: string, value: Uint8Array, state: RetainedState): number {
  const bytes = unseal(key, value, 'retained checkpoint', 0)
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let count = 0
  for (let at = BODY_AT; at < bodyEnd(bytes); count++) {
    const flags = view.getUint8(at)
    const topicEnd = at + 3 + view.getUint16(at + 1)
    const topic = bytes.toString('utf8', at + 3, topicEnd)
    at = topicEnd
    if ((flags & REMOVED) !== 0) {
      state.delete(topic)
      continue
    }
    const stamp = { time: view.getFloat64(at), origin: view.getFloat64(at + 8) }
    const storedBytes = view.getUint32(at + 16)
    at += 20
    const expiresAtMs = (flags & EXPIRES) === 0 ? undefined : view.getFloat64(at)
    if (expiresAtMs !== undefined) at += 8
    const properties =
      (flags & HAS_PROPERTIES) === 0
        ? undefined
        : Buffer.from(bytes.subarray(at + 4, at + 4 + view.getUint32(at)))
    if (properties !== undefined) at += 4 + properties.length
    const qos = qosOf(key, flags & QOS)
    const entry = {
      topic,
      payload: NO_PAYLOAD,
      qos,
      retain: true,
      properties,
      expiresAtMs,
      publisher: '',
      stamp,
      storedBytes,
      whole: undefined,
    }
    if (storedBytes === 0) state.set({ ...tombstoneOf(entry), properties, expiresAtMs })
    else state.set((flags & ABSENT) === 0 ? entry : withoutPayload(entry))
  }
  return count
}

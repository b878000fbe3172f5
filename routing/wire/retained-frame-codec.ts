/** Encodes and decodes the frames of the "retained" channel (WIRE.md). Input is untrusted: every length is checked. */
import { double, encode, flag, integer, list, optional, rest, struct, text } from '../../core/byte-layout.ts'
import {
  uint8,
  uint16,
  uint32,
  words,
  type Fields,
  type Layout,
  type ValueOf,
} from '../../core/byte-layout.ts'
import { ByteReader, malformed } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import {
  decodeCoverage,
  encodeCoverage,
  type RetainedCoverage,
} from '../../core/retained/retained-coverage.ts'

const VERSION = 1

export const markStep = { areYouDone: 3, done: 4 } as const

export const storeOutcome = { rejected: 0, stored: 1, superseded: 2 } as const

export interface EncodedEntry {
  /** A PUBLISH frame of the "forward" channel that includes the retained stamp. */
  readonly publish: Uint8Array
  /** The size of a large payload, which `publish` omits. */
  readonly payloadBytes?: number | undefined
}

const signed = integer(-Infinity)
const unsigned = integer(0)
const stamp = struct({ time: signed, origin: signed })
const topics = list(text)
const checksums = words()

/** Identifies one version of a topic's entry. */
export type RetainedVersion = ValueOf<typeof version>
const version = struct({ stamp, topic: text })

/** The bucket checksums of an index, without the changes stamped in `second` or later. A `second` of 0 means no summary. */
export type IndexSummary = ValueOf<typeof summary>
const summary = struct({ second: uint32, checksums })

const entries: Layout<readonly EncodedEntry[]> = {
  read: reader =>
    reader.list(() => {
      const payloadBytes = reader.uint32() || undefined
      return { publish: reader.raw(reader.uint32()), payloadBytes }
    }),
  write(writer, all) {
    writer.reserve(all.reduce((sum, { publish }) => sum + 8 + publish.length, 0))
    for (const { publish, payloadBytes = 0 } of all)
      writer.uint32(payloadBytes).uint32(publish.length).raw(publish)
  },
}

const coverage: Layout<RetainedCoverage> = {
  read: reader => decodeCoverage(reader.rest()) ?? malformed(),
  write: (writer, value) => writer.raw(encodeCoverage(value)),
}

/** A bucket number, followed by a reserved byte. */
const paddedBucket: Layout<number> = {
  read(reader) {
    const bucket = reader.uint16()
    reader.uint8()
    return bucket
  },
  write: (writer, bucket) => writer.uint16(bucket).uint8(0),
}

/** `payload` is undefined if the sender does not have it. */
const fetchedPayload: Layout<RetainedVersion & { readonly payload: Uint8Array | undefined }> = {
  read(reader) {
    const hasPayload = flag.read(reader)
    return { ...version.read(reader), payload: hasPayload ? reader.rest() : undefined }
  },
  write(writer, fetched) {
    flag.write(writer, fetched.payload !== undefined)
    version.write(writer, fetched)
    if (fetched.payload !== undefined) writer.raw(fetched.payload)
  },
}

function frame<F extends Fields>(kind: number, fields: F) {
  return { kind, body: struct(fields) }
}

/** The frames with which workers share an index. */
const sharingFrames = {
  time: frame(22, { time: signed }),
  attach: frame(23, { isUnconfirmed: flag, summary }),
  detach: frame(24, {}),
  ping: frame(25, { time: signed }),
  status: frame(26, { time: signed, count: unsigned, byteCount: unsigned, summary }),
  read: frame(27, { cursor: unsigned, request: unsigned, isUnconfirmed: flag, filter: text }),
  found: frame(28, { cursor: unsigned, request: unsigned, isLast: flag, entries }),
  lookup: frame(29, { request: unsigned, topics }),
  close: frame(30, { cursor: unsigned }),
  changes: frame(31, { lastRequest: unsigned, entries }),
  store: frame(32, { request: unsigned, entries }),
  stored: frame(33, { request: unsigned, outcomes: rest }),
  sizes: frame(34, { request: unsigned, sizes: list(uint32) }),
  inspect: frame(35, { request: unsigned, hasAllTenants: flag, topics }),
  usage: frame(36, {
    request: unsigned,
    count: unsigned,
    byteCount: unsigned,
    tenantAbsentBytes: unsigned,
    tenants: list(struct({ tenant: text, count: unsigned, byteCount: unsigned }), uint32),
    versions: list(struct({ stamp, payloadBytes: uint32, propertyBytes: uint32 })),
  }),
  absent: frame(39, { byteCount: unsigned }),
}

/** The frames with which members measure each other's clocks. `sentAtMs` is on the timeline of the probe's sender. */
const clockFrames = {
  clockProbe: frame(37, { sentAtMs: signed }),
  clockReply: frame(38, {
    sentAtMs: signed,
    systemMs: signed,
    /** The sender's cluster time and the age of its last confirmation, if it has one. */
    confirmed: optional(struct({ wallMs: signed, ageMs: signed })),
  }),
}

const frames = {
  digest: frame(1, {
    checksum: uint32,
    count: uint32,
    /** The sender's wall clock, ms. */
    wallMs: double,
    /** The checksum without the changes stamped in this second or later. */
    settled: optional(struct({ second: uint32, checksum: uint32 })),
  }),
  have: frame(3, { bucket: paddedBucket, versions: list(version) }),
  want: frame(4, { topics }),
  /** One retained message, encoded as a PUBLISH frame of the "forward" channel that includes its retained stamp. */
  entry: frame(5, { publish: rest }),
  mark: frame(6, { step: uint8 }),
  clock: frame(7, { aheadMs: double }),
  /** Like ENTRY, without the payload. */
  large: frame(8, { payloadBytes: uint32, publish: rest }),
  fetch: { kind: 9, body: version },
  payload: { kind: 10, body: fetchedPayload },
  offer: frame(11, { versions: list(version) }),
  held: frame(12, { versions: list(version) }),
  coverage: frame(13, { coverage }),
  batch: frame(14, { time: signed, isLast: flag, entries }),
  batchAck: frame(15, { time: signed }),
  compare: frame(16, { pass: uint32, second: uint32 }),
  checksums: frame(17, { pass: uint32, checksums }),
  list: frame(18, { bucket: uint16, sinceMs: double, topics }),
  rest: frame(19, { bucket: uint32, checksum: uint32 }),
  scan: frame(20, { pass: uint32, after: text }),
  page: frame(21, { pass: uint32, entries }),
  ...sharingFrames,
  ...clockFrames,
}

type FrameType = keyof typeof frames

type Frames = { [Type in FrameType]: { readonly type: Type } & ValueOf<(typeof frames)[Type]['body']> }

export type RetainedFrame = Frames[FrameType]
export type SharingFrame = Frames[keyof typeof sharingFrames]
export type ClockFrame = Frames[keyof typeof clockFrames]

const typeOfKind = new Map(Object.entries(frames).map(([type, { kind }]) => [kind, type as FrameType]))

export function isSharingFrame(decoded: RetainedFrame): decoded is SharingFrame {
  return decoded.type in sharingFrames
}

export function encodeRetainedFrame(value: RetainedFrame): Uint8Array {
  const { kind, body }: { kind: number; body: Layout<unknown> } = frames[value.type]
  return encode(body, value, new ByteWriter().uint8(VERSION).uint8(kind))
}

/** Returns undefined if the frame is malformed; the caller validates `publish`. `publish` and `payload` are views into `bytes`. */
export function decodeRetainedFrame(bytes: Uint8Array): RetainedFrame | undefined {
  return new ByteReader(bytes).readAll(readFrame)
}

function readFrame(reader: ByteReader): RetainedFrame | undefined {
  if (reader.uint8() !== VERSION) return undefined
  const type = typeOfKind.get(reader.uint8())
  return type && ({ type, ...frames[type].body.read(reader) } as RetainedFrame)
}

/** Encodes and decodes the frames of the "retained" channel (WIRE.md). Input is untrusted: every length is checked. */
import type { RetainedStamp } from '../../core/publication.ts'
import { decodeCoverage, encodeCoverage, type RetainedCoverage } from '../../core/retained-coverage.ts'
import { decodeText } from './forward-codec.ts'

const VERSION = 1
const kind = {
  ...{ digest: 1, buckets: 2, have: 3, want: 4, entry: 5, mark: 6, clock: 7 },
  ...{ large: 8, fetch: 9, payload: 10, offer: 11, held: 12, coverage: 13 },
  ...{ batch: 14, batchAck: 15, compare: 16, checksums: 17, list: 18, rest: 19, scan: 20, page: 21 },
} as const

export const markStep = { listedAll: 1, listedSome: 2, areYouDone: 3, done: 4 } as const

export interface EncodedEntry {
  /** A PUBLISH frame of the "forward" channel that includes the retained stamp. */
  readonly publish: Uint8Array
  /** The size of a large payload, which `publish` omits. */
  readonly payloadBytes?: number | undefined
}

/** Identifies one version of a topic's entry. */
export interface RetainedVersion {
  readonly topic: string
  readonly stamp: RetainedStamp
}

export type RetainedFrame =
  | {
      readonly type: 'digest'
      readonly checksum: number
      readonly count: number
      /** The sender's wall clock, ms. */
      readonly wallMs: number
      /** The checksum without the changes stamped in this second or later. */
      readonly settled?: { readonly second: number; readonly checksum: number } | undefined
    }
  | {
      readonly type: 'batch'
      readonly time: number
      readonly isLast: boolean
      readonly entries: readonly EncodedEntry[]
    }
  | { readonly type: 'batchAck'; readonly time: number }
  | { readonly type: 'compare'; readonly pass: number; readonly second: number }
  | { readonly type: 'checksums'; readonly pass: number; readonly checksums: Uint32Array }
  | {
      readonly type: 'list'
      readonly bucket: number
      readonly sinceMs: number
      readonly topics: readonly string[]
    }
  | { readonly type: 'rest'; readonly bucket: number; readonly checksum: number }
  | { readonly type: 'scan'; readonly pass: number; readonly after: string }
  | { readonly type: 'page'; readonly pass: number; readonly entries: readonly EncodedEntry[] }
  | { readonly type: 'coverage'; readonly coverage: RetainedCoverage }
  | { readonly type: 'buckets'; readonly checksums: Uint32Array }
  | {
      readonly type: 'have'
      readonly bucket: number
      readonly isLast: boolean
      readonly versions: readonly RetainedVersion[]
    }
  | { readonly type: 'want'; readonly topics: readonly string[] }
  /** One retained message, encoded as a PUBLISH frame of the "forward" channel that includes its retained stamp. */
  | { readonly type: 'entry'; readonly publish: Uint8Array }
  | { readonly type: 'mark'; readonly step: number }
  | { readonly type: 'clock'; readonly aheadMs: number }
  /** Like ENTRY, without the payload. */
  | { readonly type: 'large'; readonly payloadBytes: number; readonly publish: Uint8Array }
  | ({ readonly type: 'fetch' } & RetainedVersion)
  /** `payload` is undefined if the sender does not have it. */
  | ({ readonly type: 'payload'; readonly payload: Uint8Array | undefined } & RetainedVersion)
  | { readonly type: 'offer' | 'held'; readonly versions: readonly RetainedVersion[] }

export function encodeRetainedFrame(frame: RetainedFrame): Uint8Array {
  switch (frame.type) {
    case 'digest': {
      const [bytes, view] = begin(kind.digest, frame.settled === undefined ? 16 : 24)
      view.setUint32(2, frame.checksum)
      view.setUint32(6, frame.count)
      view.setFloat64(10, frame.wallMs)
      if (frame.settled === undefined) return bytes
      view.setUint32(18, frame.settled.second)
      view.setUint32(22, frame.settled.checksum)
      return bytes
    }
    case 'batch': {
      const [bytes, view] = encodeEntries(kind.batch, 9, frame.entries)
      view.setFloat64(2, frame.time)
      view.setUint8(10, frame.isLast ? 1 : 0)
      return bytes
    }
    case 'batchAck': {
      const [bytes, view] = begin(kind.batchAck, 8)
      view.setFloat64(2, frame.time)
      return bytes
    }
    case 'compare':
      return encodeWords(kind.compare, [frame.pass, frame.second])
    case 'checksums':
      return encodeWords(kind.checksums, [frame.pass, ...frame.checksums])
    case 'list': {
      const [bytes, view] = encodeTopics(kind.list, 10, frame.topics)
      view.setUint16(2, frame.bucket)
      view.setFloat64(4, frame.sinceMs)
      return bytes
    }
    case 'rest':
      return encodeWords(kind.rest, [frame.bucket, frame.checksum])
    case 'scan': {
      const [bytes, view] = encodeTopics(kind.scan, 4, [frame.after])
      view.setUint32(2, frame.pass)
      return bytes
    }
    case 'page': {
      const [bytes, view] = encodeEntries(kind.page, 4, frame.entries)
      view.setUint32(2, frame.pass)
      return bytes
    }
    case 'coverage': {
      const body = encodeCoverage(frame.coverage)
      const [bytes] = begin(kind.coverage, body.length)
      bytes.set(body, 2)
      return bytes
    }
    case 'buckets':
      return encodeWords(kind.buckets, [...frame.checksums])
    case 'have': {
      const [bytes, view] = encodeVersions(kind.have, 3, frame.versions, 0)
      view.setUint16(2, frame.bucket)
      view.setUint8(4, frame.isLast ? 1 : 0)
      return bytes
    }
    case 'want':
      return encodeTopics(kind.want, 0, frame.topics)[0]
    case 'entry': {
      const [bytes] = begin(kind.entry, frame.publish.length)
      bytes.set(frame.publish, 2)
      return bytes
    }
    case 'mark': {
      const [bytes, view] = begin(kind.mark, 1)
      view.setUint8(2, frame.step)
      return bytes
    }
    case 'clock': {
      const [bytes, view] = begin(kind.clock, 8)
      view.setFloat64(2, frame.aheadMs)
      return bytes
    }
    case 'large': {
      const [bytes, view] = begin(kind.large, 4 + frame.publish.length)
      view.setUint32(2, frame.payloadBytes)
      bytes.set(frame.publish, 6)
      return bytes
    }
    case 'payload': {
      const { payload } = frame
      const [bytes, view] = encodeVersions(kind.payload, 1, [frame], payload?.length ?? 0)
      view.setUint8(2, payload === undefined ? 0 : 1)
      if (payload !== undefined) bytes.set(payload, bytes.length - payload.length)
      return bytes
    }
    case 'fetch':
      return encodeVersions(kind.fetch, 0, [frame], 0)[0]
    case 'offer':
    case 'held':
      return encodeVersions(kind[frame.type], 0, frame.versions, 0)[0]
  }
}

/** Returns undefined if the frame is malformed; the caller validates `publish`. `publish` and `payload` are views into `bytes`. */
export function decodeRetainedFrame(bytes: Uint8Array): RetainedFrame | undefined {
  if (bytes.length < 2 || bytes[0] !== VERSION) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const bodyBytes = bytes.length - 2
  switch (bytes[1]) {
    case kind.digest:
      if (bodyBytes !== 16 && bodyBytes !== 24) return undefined
      return {
        type: 'digest',
        checksum: view.getUint32(2),
        count: view.getUint32(6),
        wallMs: view.getFloat64(10),
        settled: bodyBytes === 16 ? undefined : { second: view.getUint32(18), checksum: view.getUint32(22) },
      }
    case kind.batch: {
      const entries = readEntries(bytes, view, 11)
      if (entries === undefined || !Number.isSafeInteger(view.getFloat64(2))) return undefined
      return { type: 'batch', time: view.getFloat64(2), isLast: view.getUint8(10) === 1, entries }
    }
    case kind.batchAck:
      if (bodyBytes !== 8 || !Number.isSafeInteger(view.getFloat64(2))) return undefined
      return { type: 'batchAck', time: view.getFloat64(2) }
    case kind.compare:
      if (bodyBytes !== 8) return undefined
      return { type: 'compare', pass: view.getUint32(2), second: view.getUint32(6) }
    case kind.checksums: {
      const checksums = readWords(view, 6)
      return checksums && { type: 'checksums', pass: view.getUint32(2), checksums }
    }
    case kind.list: {
      const topics = readTopics(bytes, view, 12)
      return topics && { type: 'list', bucket: view.getUint16(2), sinceMs: view.getFloat64(4), topics }
    }
    case kind.rest:
      if (bodyBytes !== 8) return undefined
      return { type: 'rest', bucket: view.getUint32(2), checksum: view.getUint32(6) }
    case kind.scan: {
      const read = readTopic(bytes, view, 6)
      return read?.end === bytes.length
        ? { type: 'scan', pass: view.getUint32(2), after: read.topic }
        : undefined
    }
    case kind.page: {
      const entries = readEntries(bytes, view, 6)
      return entries && { type: 'page', pass: view.getUint32(2), entries }
    }
    case kind.coverage: {
      const coverage = decodeCoverage(bytes.subarray(2))
      return coverage && { type: 'coverage', coverage }
    }
    case kind.buckets: {
      const checksums = readWords(view, 2)
      return checksums && { type: 'buckets', checksums }
    }
    case kind.have:
      return decodeHave(bytes, view)
    case kind.want: {
      const topics = readTopics(bytes, view, 2)
      return topics && { type: 'want', topics }
    }
    case kind.entry:
      return { type: 'entry', publish: bytes.subarray(2) }
    case kind.mark:
      return bodyBytes === 1 ? { type: 'mark', step: view.getUint8(2) } : undefined
    case kind.clock:
      return bodyBytes === 8 ? { type: 'clock', aheadMs: view.getFloat64(2) } : undefined
    case kind.large: {
      if (bodyBytes < 4) return undefined
      return { type: 'large', payloadBytes: view.getUint32(2), publish: bytes.subarray(6) }
    }
    case kind.fetch: {
      const versions = readVersions(bytes, view, 2)
      return versions?.length === 1 ? { type: 'fetch', ...(versions[0] as RetainedVersion) } : undefined
    }
    case kind.payload:
      return decodePayload(bytes, view)
    case kind.offer:
    case kind.held: {
      const versions = readVersions(bytes, view, 2)
      return versions && { type: bytes[1] === kind.offer ? 'offer' : 'held', versions }
    }
    default:
      return undefined
  }
}

function decodeHave(bytes: Uint8Array, view: DataView): RetainedFrame | undefined {
  const versions = bytes.length < 5 ? undefined : readVersions(bytes, view, 5)
  return versions && { type: 'have', bucket: view.getUint16(2), isLast: view.getUint8(4) === 1, versions }
}

function decodePayload(bytes: Uint8Array, view: DataView): RetainedFrame | undefined {
  const read = bytes.length < 3 ? undefined : readVersion(bytes, view, 3)
  if (read === undefined) return undefined
  const isHere = view.getUint8(2) === 1
  if (!isHere && read.end !== bytes.length) return undefined
  return { type: 'payload', ...read.version, payload: isHere ? bytes.subarray(read.end) : undefined }
}

function encodeWords(frameKind: number, words: readonly number[]): Uint8Array {
  const [bytes, view] = begin(frameKind, 4 * words.length)
  words.forEach((word, index) => view.setUint32(2 + 4 * index, word))
  return bytes
}

function readWords(view: DataView, start: number): Uint32Array | undefined {
  const length = (view.byteLength - start) / 4
  if (length < 0 || !Number.isInteger(length)) return undefined
  return Uint32Array.from({ length }, (_, index) => view.getUint32(start + 4 * index))
}

function encodeTopics(
  frameKind: number,
  headBytes: number,
  names: readonly string[],
): readonly [Uint8Array, DataView] {
  const topics = names.map(topic => Buffer.from(topic))
  const bodyBytes = topics.reduce((sum, topic) => sum + 2 + topic.length, headBytes)
  const [bytes, view] = begin(frameKind, bodyBytes)
  let at = 2 + headBytes
  for (const topic of topics) at = writeTopic(bytes, view, at, topic)
  return [bytes, view]
}

function readTopics(bytes: Uint8Array, view: DataView, start: number): string[] | undefined {
  const topics: string[] = []
  for (let at = start; at !== bytes.length;) {
    const read = readTopic(bytes, view, at)
    if (read === undefined) return undefined
    topics.push(read.topic)
    at = read.end
  }
  return topics
}

function encodeEntries(
  frameKind: number,
  headBytes: number,
  entries: readonly EncodedEntry[],
): readonly [Uint8Array, DataView] {
  const bodyBytes = entries.reduce((sum, { publish }) => sum + 8 + publish.length, headBytes)
  const [bytes, view] = begin(frameKind, bodyBytes)
  let at = 2 + headBytes
  for (const { publish, payloadBytes = 0 } of entries) {
    view.setUint32(at, payloadBytes)
    view.setUint32(at + 4, publish.length)
    bytes.set(publish, at + 8)
    at += 8 + publish.length
  }
  return [bytes, view]
}

function readEntries(bytes: Uint8Array, view: DataView, start: number): EncodedEntry[] | undefined {
  const entries: EncodedEntry[] = []
  let at = start
  while (at + 8 <= bytes.length) {
    const end = at + 8 + view.getUint32(at + 4)
    entries.push({ publish: bytes.subarray(at + 8, end), payloadBytes: view.getUint32(at) || undefined })
    at = end
  }
  return at === bytes.length ? entries : undefined
}

/** Allocates a frame and writes the versions, leaving `headBytes` before and `tailBytes` after them for the caller. */
function encodeVersions(
  frameKind: number,
  headBytes: number,
  versions: readonly RetainedVersion[],
  tailBytes: number,
): readonly [Uint8Array, DataView] {
  const topics = versions.map(({ topic }) => Buffer.from(topic))
  const versionBytes = topics.reduce((sum, topic) => sum + 18 + topic.length, 0)
  const [bytes, view] = begin(frameKind, headBytes + versionBytes + tailBytes)
  let at = 2 + headBytes
  versions.forEach(({ stamp }, index) => {
    view.setFloat64(at, stamp.time)
    view.setFloat64(at + 8, stamp.origin)
    at = writeTopic(bytes, view, at + 16, topics[index] as Uint8Array)
  })
  return [bytes, view]
}

/** Reads versions up to the end of the frame. */
function readVersions(bytes: Uint8Array, view: DataView, start: number): RetainedVersion[] | undefined {
  const versions: RetainedVersion[] = []
  for (let at = start; at < bytes.length;) {
    const read = readVersion(bytes, view, at)
    if (read === undefined) return undefined
    versions.push(read.version)
    at = read.end
  }
  return versions
}

function readVersion(
  bytes: Uint8Array,
  view: DataView,
  at: number,
): { version: RetainedVersion; end: number } | undefined {
  if (at + 16 > bytes.length) return undefined
  const stamp = { time: view.getFloat64(at), origin: view.getFloat64(at + 8) }
  const read = readTopic(bytes, view, at + 16)
  if (read === undefined || !Number.isSafeInteger(stamp.time) || !Number.isSafeInteger(stamp.origin))
    return undefined
  return { version: { topic: read.topic, stamp }, end: read.end }
}

function begin(frameKind: number, bodyBytes: number): readonly [Uint8Array, DataView] {
  const bytes = new Uint8Array(2 + bodyBytes)
  bytes[0] = VERSION
  bytes[1] = frameKind
  return [bytes, new DataView(bytes.buffer)]
}

function writeTopic(bytes: Uint8Array, view: DataView, at: number, topic: Uint8Array): number {
  view.setUint16(at, topic.length)
  bytes.set(topic, at + 2)
  return at + 2 + topic.length
}

function readTopic(
  bytes: Uint8Array,
  view: DataView,
  at: number,
): { topic: string; end: number } | undefined {
  if (at + 2 > bytes.length) return undefined
  const end = at + 2 + view.getUint16(at)
  if (end > bytes.length) return undefined
  const topic = decodeText(bytes.subarray(at + 2, end))
  return topic === undefined ? undefined : { topic, end }
}

import type { Incarnation, NodeId } from '../../core/ids.ts'
import { BLOOM_BITS_MAX, BLOOM_BITS_MIN, SEGMENT_BITS, SEGMENT_POSITIONS } from '../../core/interest-hash.ts'
import { encode, struct, uint8, uint32, uint64, words, type ValueOf } from '../../core/byte-layout.ts'
import { ByteReader, malformed } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { decodeDelta, INTEREST_WIRE_VERSION, type InterestDelta } from './delta-codec.ts'
import { readRelayedRecord, type RelayedRecord } from './envelope-codec.ts'
import { decodePatterns, encodePattern, type Pattern } from './pattern-codec.ts'
import { decodeSegments, encodeSegment, SEGMENTS_MAX, type Segment } from './segment-codec.ts'

/** Target size of a repair frame. A patterns frame may exceed it by up to one pattern. */
const PART_BYTES_MAX = 60 * 1024
const SEGMENT_BYTES_MAX = 5 + SEGMENT_POSITIONS / 8
/** The count of segments or patterns follows the version and the type. */
const COUNT_OFFSET = 2

/** Counts and checksums of a node's interest at `sequence`. */
export type InterestSummary = ValueOf<typeof summaryLayout>
const summaryLayout = struct({
  incarnation: uint64,
  sequence: uint64,
  /** Starts at 1 and increases whenever the Bloom filter is rebuilt. */
  generation: uint32,
  /** The Bloom filter has 2^bits positions. */
  bits: uint8,
  exactCount: uint32,
  /** Sum of `positionChecksum` of the set positions, modulo 2^32. */
  exactChecksum: uint32,
  patternCount: uint32,
  /** Sum of `patternChecksum` of the patterns, modulo 2^32. */
  patternChecksum: uint32,
})

/**
 * Describes the sender's view of the receiver's interest. The receiver responds with the differences. Inside an `about` frame, a pull
 * instead requests an offline node's whole interest.
 */
export type InterestPull = ValueOf<typeof pullLayout>
const pullLayout = struct({
  /** 0 if the sender has no Bloom filter to compare. */
  generation: uint32,
  patternCount: uint32,
  patternChecksum: uint32,
  /** One checksum per segment of the sender's copy of the Bloom filter; empty if `generation` is 0, or if the copy is borrowed. */
  checksums: words(uint32),
})

export interface RepairBegin extends InterestSummary {
  /** Number of segments that follow: all of them, or only those that differ. */
  readonly segments: number
  /** True if all patterns follow and replace the previous ones. */
  readonly hasPatterns: boolean
}

/** A frame of the interest channel. The link identifies the sender. */
export type InterestFrame =
  | ({ readonly type: 'digest' } & InterestSummary)
  | ({ readonly type: 'pull' } & InterestPull)
  | ({ readonly type: 'repair-begin' } & RepairBegin)
  | { readonly type: 'segments'; readonly segments: readonly Segment[] }
  | { readonly type: 'patterns'; readonly patterns: readonly Pattern[] }
  | { readonly type: 'repair-end' }
  /** The sender has applied the interest of the receiver's `incarnation` up to `sequence`. */
  | { readonly type: 'applied'; readonly incarnation: Incarnation; readonly sequence: number }
  | { readonly type: 'delta'; readonly delta: InterestDelta }
  /** The inner frame concerns the last interest of the offline node `nodeId`. */
  | { readonly type: 'about'; readonly nodeId: NodeId; readonly frame: RepairFrame }
  | { readonly type: 'envelopes'; readonly envelopes: readonly RelayedRecord[] }
  /** The sender, a sibling, has new offers of Bloom filters in the control block `regionId`. */
  | { readonly type: 'offers'; readonly regionId: number }

/** The frames that answer a pull, in order. */
export type RepairPart = Extract<
  InterestFrame,
  { type: 'repair-begin' | 'segments' | 'patterns' | 'repair-end' }
>

/** The frames needed to transfer an interest between two nodes. */
export type RepairFrame = RepairPart | Extract<InterestFrame, { type: 'digest' | 'pull' }>

const typeBytes = {
  digest: 1,
  pull: 2,
  'repair-begin': 3,
  segments: 4,
  patterns: 5,
  'repair-end': 6,
  applied: 7,
  delta: 8,
  about: 9,
  envelopes: 10,
  offers: 11,
} as const

function begin(type: InterestFrame['type'], writer = new ByteWriter()): ByteWriter {
  writer.truncate(0)
  writer.uint8(INTEREST_WIRE_VERSION)
  writer.uint8(typeBytes[type])
  return writer
}

export function encodeDigest(summary: InterestSummary): Uint8Array {
  return encode(summaryLayout, summary, begin('digest'))
}

export function encodePull(pull: InterestPull): Uint8Array {
  return encode(pullLayout, pull, begin('pull'))
}

export function encodeRepairBegin(repair: RepairBegin): Uint8Array {
  const writer = begin('repair-begin')
  summaryLayout.write(writer, repair)
  writer.uint32(repair.segments)
  writer.uint8(repair.hasPatterns ? 1 : 0)
  return writer.bytes()
}

export function encodeRepairEnd(): Uint8Array {
  return begin('repair-end').bytes()
}

/** Lazily encodes segments, filling each frame while another segment is sure to fit. Each frame overwrites the previous one in `buffer`. */
export function* encodeSegments(
  segments: readonly Segment[],
  buffer = new ByteWriter(),
): Generator<Uint8Array, void> {
  for (let next = 0; next < segments.length;) {
    const writer = begin('segments', buffer).uint32(0)
    const first = next
    while (next < segments.length && writer.length + SEGMENT_BYTES_MAX <= PART_BYTES_MAX)
      encodeSegment(writer, segments[next++] as Segment)
    writer.patch(COUNT_OFFSET, next - first, 4)
    yield writer.bytes()
  }
}

/** Lazily encodes patterns in as many frames as they need. */
export function* encodePatterns(patterns: readonly Pattern[]): Generator<Uint8Array, void> {
  for (let next = 0; next < patterns.length;) {
    const writer = begin('patterns').uint32(0)
    const first = next
    while (next < patterns.length && writer.length < PART_BYTES_MAX)
      encodePattern(writer, patterns[next++] as Pattern)
    writer.patch(COUNT_OFFSET, next - first, 4)
    yield writer.bytes()
  }
}

export function encodeApplied(incarnation: Incarnation, sequence: number): Uint8Array {
  return begin('applied').uint64(incarnation).uint64(sequence).bytes()
}

export function encodeOffers(regionId: number): Uint8Array {
  return begin('offers').uint32(regionId).bytes()
}

/** Wraps a delta message for sending over a link instead of by gossip. */
export function encodeStreamedDelta(message: Uint8Array): Uint8Array {
  return begin('delta').raw(message).bytes()
}

/** Builds an `about` frame from an encoded `RepairFrame` that concerns the offline node `nodeId`. */
export function encodeAbout(nodeId: NodeId, frame: Uint8Array): Uint8Array {
  return begin('about').text(nodeId, 1).raw(frame).bytes()
}

/** Starts an `envelopes` frame, to which `writeEnvelope` and `writeAcknowledgement` append. */
export function beginEnvelopes(): ByteWriter {
  return begin('envelopes')
}

/** Returns undefined if the frame is malformed or its type is not allowed inside an `about` frame. */
export function decodeRepairFrame(bytes: Uint8Array): RepairFrame | undefined {
  if ((bytes[1] ?? 0) > typeBytes['repair-end']) return undefined // prevents unbounded nesting
  return decodeInterestFrame(bytes) as RepairFrame | undefined
}

/** Tests a frame's type without decoding it. */
export function isFrameOfType(frame: Uint8Array, type: keyof typeof typeBytes): boolean {
  return frame[1] === typeBytes[type]
}

/** Undefined when the frame is not well formed. */
export function decodeInterestFrame(frame: Uint8Array): InterestFrame | undefined {
  return new ByteReader(frame).readAll(decodeBody)
}

function decodeBody(reader: ByteReader): InterestFrame | undefined {
  if (reader.uint8() !== INTEREST_WIRE_VERSION) return undefined
  switch (reader.uint8()) {
    case typeBytes.digest:
      return { type: 'digest', ...readSummary(reader) }
    case typeBytes.pull: {
      const pull = pullLayout.read(reader)
      return pull.checksums.length > SEGMENTS_MAX ? undefined : { type: 'pull', ...pull }
    }
    case typeBytes['repair-begin']: {
      const summary = readSummary(reader)
      const segments = reader.uint32()
      const patterns = reader.uint8()
      if (patterns > 1 || segments > 2 ** (summary.bits - SEGMENT_BITS)) return undefined
      return { type: 'repair-begin', ...summary, segments, hasPatterns: patterns === 1 }
    }
    case typeBytes.segments:
      return { type: 'segments', segments: decodeSegments(reader) }
    case typeBytes.patterns:
      return { type: 'patterns', patterns: decodePatterns(reader) }
    case typeBytes['repair-end']:
      return { type: 'repair-end' }
    case typeBytes.applied:
      return { type: 'applied', incarnation: reader.uint64(), sequence: reader.uint64() }
    case typeBytes.delta: {
      const delta = decodeDelta(reader.rest())
      return delta && { type: 'delta', delta }
    }
    case typeBytes.about: {
      const nodeId = reader.text(1)
      const frame = decodeRepairFrame(reader.rest())
      return frame && nodeId !== '' ? { type: 'about', nodeId, frame } : undefined
    }
    case typeBytes.envelopes:
      return { type: 'envelopes', envelopes: reader.list(readRelayedRecord) }
    case typeBytes.offers:
      return { type: 'offers', regionId: reader.uint32() }
    default:
      return undefined
  }
}

function readSummary(reader: ByteReader): InterestSummary {
  const summary = summaryLayout.read(reader)
  const { generation, bits } = summary
  return generation < 1 || bits < BLOOM_BITS_MIN || bits > BLOOM_BITS_MAX ? malformed() : summary
}

import { limits } from '../../core/limits.ts'
import type { InterestRecord } from '../../core/ports/interest-records.ts'
import { ByteReader, malformed } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { decodeDelta, type InterestDelta } from './delta-codec.ts'
import { decodeInterestFrame, encodeDigest, type InterestSummary } from './interest-frame-codec.ts'

/** Name of the value that describes the snapshot of an incarnation's interest (WIRE.md, "Records"). */
export const BASE_NAME = 'base'
export const LOG_PREFIX = 'd/'
export const SEGMENT_PREFIX = 's/'
export const PATTERN_PREFIX = 'p/'

/** Size of a record's header: the part's index and the number of parts. */
const PART_HEADER_BYTES = 2
const PARTS_MAX = 255

/** The value that describes a snapshot. */
export interface FeedBase {
  /** The interest at the snapshot's sequence. Later changes are in the log. */
  readonly summary: InterestSummary
  /** Identifies the records that hold the snapshot's patterns: `p/<patternSet>/…`. */
  readonly patternSet: number
  /** Number of values stored under `p/<patternSet>/`, so that a reader can detect a missing one. */
  readonly patternValues: number
}

export function logName(firstSequence: number): string {
  return `${LOG_PREFIX}${String(firstSequence).padStart(16, '0')}`
}

export function segmentName(generation: number, index: number): string {
  return `${SEGMENT_PREFIX}${generation}/${String(index).padStart(4, '0')}`
}

export function patternsName(set: number, value: number): string {
  return `${PATTERN_PREFIX}${set}/${String(value).padStart(6, '0')}`
}

/** Splits a value into records of at most `limits.routeValueBytesMax` bytes. Throws if more than 255 are needed. */
export function splitValue(name: string, value: Uint8Array): InterestRecord[] {
  const room = limits.routeValueBytesMax - PART_HEADER_BYTES
  const count = Math.max(1, Math.ceil(value.length / room))
  if (count > PARTS_MAX)
    throw new Error(`a value of ${value.length} bytes exceeds the maximum of ${PARTS_MAX * room}`)
  return Array.from({ length: count }, (_, index) => {
    const part = value.subarray(index * room, (index + 1) * room)
    const bytes = new Uint8Array(PART_HEADER_BYTES + part.length)
    bytes[0] = index
    bytes[1] = count
    bytes.set(part, PART_HEADER_BYTES)
    return { name: `${name}/${String(index).padStart(3, '0')}`, value: bytes }
  })
}

/** Reassembles values from records sorted by name. Incomplete values are omitted. */
export function joinRecords(records: readonly InterestRecord[]): InterestRecord[] {
  const values: InterestRecord[] = []
  let parts: Uint8Array[] = []
  let current = ''
  for (const { name, value } of records) {
    const own = name.slice(0, name.lastIndexOf('/'))
    if (own !== current) parts = []
    current = own
    if (value[0] !== parts.length || value.length < PART_HEADER_BYTES) continue
    parts.push(value.subarray(PART_HEADER_BYTES))
    if (parts.length === value[1]) values.push({ name: own, value: concat(parts) })
  }
  return values
}

/** Encodes a log value: length-prefixed delta messages. */
export function encodeLog(messages: readonly Uint8Array[]): Uint8Array {
  const writer = new ByteWriter()
  for (const message of messages) writer.uint32(message.length).raw(message)
  return writer.bytes()
}

export function decodeLog(value: Uint8Array): readonly InterestDelta[] | undefined {
  return new ByteReader(value).readAll(reader =>
    reader.list(() => decodeDelta(reader.raw(reader.uint32())) ?? malformed()),
  )
}

export function encodeBase({ summary, patternSet, patternValues }: FeedBase): Uint8Array {
  return new ByteWriter().uint32(patternSet).uint32(patternValues).raw(encodeDigest(summary)).bytes()
}

export function decodeBase(value: Uint8Array): FeedBase | undefined {
  return new ByteReader(value).readAll(reader => {
    const patternSet = reader.uint32()
    const patternValues = reader.uint32()
    const frame = decodeInterestFrame(reader.rest())
    return frame?.type === 'digest' ? { summary: frame, patternSet, patternValues } : undefined
  })
}

function concat(parts: readonly Uint8Array[]): Uint8Array {
  const [first] = parts
  if (parts.length === 1 && first !== undefined) return first
  return new Uint8Array(Buffer.concat(parts))
}

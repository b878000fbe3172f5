import { limits } from '../../core/limits.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { RemoteNodeInterest } from '../../core/ports/remote-node-interest.ts'
import { ByteReader } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import { decodePatterns, encodePattern, patternBytes, type Pattern } from './pattern-codec.ts'

/** Changes whenever anything in WIRE.md changes incompatibly. */
export const INTEREST_WIRE_VERSION = 2

const DELTA_TYPE = 1
/** Marks a removal in the first byte of a hashed filter's change. The other bits say which Bloom counters fell to zero. */
const REMOVAL = 0x80
export const EXACT_CHANGE_BYTES = 9

/** Additions to and removals from a node's Bloom filter, in order and in wire format. */
export class ExactChanges {
  readonly #writer = new ByteWriter()

  get count(): number {
    return this.#writer.length / EXACT_CHANGE_BYTES
  }

  added(low: number, high: number): void {
    this.#writer.uint8(0).uint32(low).uint32(high)
  }

  removed(low: number, high: number, fallen: number): void {
    this.#writer
      .uint8(REMOVAL | fallen)
      .uint32(low)
      .uint32(high)
  }

  bytes(from: number, to: number): Uint8Array {
    return this.#writer.bytes().subarray(from * EXACT_CHANGE_BYTES, to * EXACT_CHANGE_BYTES)
  }
}

type ExactChangeTarget = Pick<RemoteNodeInterest, 'addExact' | 'removeExact'>

/** Applies encoded changes of hashed filters in order. Returns the net change in the number of filters. */
export function applyExactChanges(bytes: Uint8Array, target: ExactChangeTarget): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  let difference = 0
  for (let at = 0; at < bytes.length; at += EXACT_CHANGE_BYTES) {
    const operation = bytes[at] as number
    const low = view.getInt32(at + 1)
    const high = view.getInt32(at + 5)
    if (operation < REMOVAL) {
      target.addExact(low, high)
      difference++
    } else {
      target.removeExact(low, high, operation & ~REMOVAL)
      difference--
    }
  }
  return difference
}

/** Returns the low halves of the hashes that encoded changes add. */
export function addedHashes(bytes: Uint8Array): number[] {
  const hashes: number[] = []
  applyExactChanges(bytes, { addExact: low => hashes.push(low), removeExact() {} })
  return hashes
}

/** Consecutive changes of one node's interest: those of hashed filters (`exact`) first, then those of patterns. */
export interface InterestDelta {
  readonly nodeId: NodeId
  readonly incarnation: Incarnation
  readonly firstSequence: number
  readonly lastSequence: number
  /** Generation of the Bloom filter that the removals refer to. */
  readonly generation: number
  /** The encoded changes of hashed filters, for `applyExactChanges`. It may be a view into the message. */
  readonly exact: Uint8Array
  readonly patterns: readonly Pattern[]
}

/** Encodes the changes, in order, as messages of at most `limits.gossipMessageBytesMax` bytes. */
export function encodeDeltas(
  delta: Omit<InterestDelta, 'lastSequence' | 'exact'> & { readonly exact: ExactChanges },
): Uint8Array[] {
  const { exact, patterns } = delta
  const messages: Uint8Array[] = []
  let exactAt = 0
  let patternAt = 0
  while (exactAt < exact.count || patternAt < patterns.length) {
    const writer = new ByteWriter()
    writer.uint8(INTEREST_WIRE_VERSION)
    writer.uint8(DELTA_TYPE)
    writer.uint64(delta.incarnation)
    writer.uint64(delta.firstSequence + exactAt + patternAt)
    writer.text(delta.nodeId, 1)
    writer.uint32(delta.generation)
    // The counts of hashed-filter changes and of patterns take four bytes each.
    const room = limits.gossipMessageBytesMax - writer.length - 8
    const exactTo = Math.min(exact.count, exactAt + Math.floor(room / EXACT_CHANGE_BYTES))
    writer.uint32(exactTo - exactAt)
    writer.raw(exact.bytes(exactAt, exactTo))
    exactAt = exactTo
    const countAt = writer.length
    writer.uint32(0)
    const first = patternAt
    while (exactAt === exact.count && patternAt < patterns.length) {
      const pattern = patterns[patternAt] as Pattern
      if (writer.length + patternBytes(pattern) > limits.gossipMessageBytesMax) break
      encodePattern(writer, pattern)
      patternAt++
    }
    writer.patch(countAt, patternAt - first, 4)
    messages.push(writer.bytes())
  }
  return messages
}

/** Undefined when the message is not a well-formed delta. */
export function decodeDelta(message: Uint8Array): InterestDelta | undefined {
  if (message.length > limits.gossipMessageBytesMax) return undefined
  return new ByteReader(message).readAll(readDelta)
}

function readDelta(reader: ByteReader): InterestDelta | undefined {
  if (reader.uint8() !== INTEREST_WIRE_VERSION || reader.uint8() !== DELTA_TYPE) return undefined
  const incarnation = reader.uint64()
  const firstSequence = reader.uint64()
  const nodeId = reader.text(1)
  const generation = reader.uint32()
  const exactCount = reader.uint32()
  const exact = reader.raw(exactCount * EXACT_CHANGE_BYTES)
  const patterns = decodePatterns(reader)
  const count = exactCount + patterns.length
  if (incarnation < 1 || firstSequence < 1 || generation < 1 || count < 1) return undefined
  const lastSequence = firstSequence + count - 1
  if (!Number.isSafeInteger(lastSequence)) return undefined
  return { nodeId, incarnation, firstSequence, lastSequence, generation, exact, patterns }
}

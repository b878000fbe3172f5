/**
 * A counting Bloom filter of this node's hashed topic filters, with a bitmap of the set positions and an additive
 * checksum per segment.
 *
 * Counters have four bits. One that reaches 15 stays saturated until the next rebuild: an extra position only wastes a
 * forward, whereas a missing one would lose messages. Invariant: a position is set if and only if its counter is above
 * 0, and `checksums` describe the set positions.
 */
import {
  HASH_POSITIONS,
  positionChecksum,
  positionsOf,
  SEGMENT_BITS,
  SEGMENT_WORDS,
} from '../core/interest-hash.ts'
import type { Segment } from './wire/segment-codec.ts'

const SATURATED = 15
const SEPARATE_COPIES_MAX = 32

export class CountingBloom {
  /** The filter has 2^bits positions. */
  readonly bits: number
  readonly checksums: Uint32Array
  /** Sum of all segments' checksums, modulo 2^32. */
  checksum = 0
  readonly #mask: number
  /** Two 4-bit counters per byte. */
  readonly #counts: Uint8Array
  readonly #set: Uint32Array
  /** Scratch space for one topic filter's positions. */
  readonly #positions = new Uint32Array(HASH_POSITIONS)
  /** A copy of `#set`, until the next change. */
  #copy: WeakRef<Uint32Array> | undefined

  constructor(bits: number) {
    this.bits = bits
    this.#mask = 2 ** bits - 1
    this.#counts = new Uint8Array(2 ** (bits - 1))
    this.#set = new Uint32Array(2 ** (bits - 5))
    this.checksums = new Uint32Array(2 ** (bits - SEGMENT_BITS))
  }

  add(low: number, high: number): void {
    const counts = this.#counts
    const positions = this.#positions
    positionsOf(low, high, this.#mask, positions)
    for (let i = 0; i < HASH_POSITIONS; i++) {
      const position = positions[i] as number
      const shift = (position & 1) << 2
      const byte = counts[position >>> 1] as number
      const count = (byte >>> shift) & 15
      if (count < SATURATED) {
        counts[position >>> 1] = byte + (1 << shift)
        if (count === 0) this.#flip(position, positionChecksum(position))
      }
    }
  }

  /** Like `add` for each pair of a low and a high word, but without branches that depend on the counters, which the CPU mispredicts. */
  addAll(lanes: Int32Array): void {
    const counts = this.#counts
    const set = this.#set
    const positions = this.#positions
    const { checksums } = this
    let total = 0
    for (let at = 0; at < lanes.length; at += 2) {
      positionsOf(lanes[at] as number, lanes[at + 1] as number, this.#mask, positions)
      let checksum = 0
      for (let i = 0; i < HASH_POSITIONS; i++) {
        const position = (positions[i] as number) | 0
        const shift = (position & 1) << 2
        const byte = counts[position >> 1] as number
        const count = (byte >> shift) & 15
        const increment = (count - SATURATED) >>> 31
        const maskIfUnset = (count - 1) >> 31
        counts[position >> 1] = byte + (increment << shift)
        set[position >> 5] = (set[position >> 5] as number) | (1 << (position & 31))
        checksum = (checksum + (positionChecksum(position) & maskIfUnset)) | 0
      }
      // All positions of a hash lie in one segment.
      const segment = (positions[0] as number) >> SEGMENT_BITS
      checksums[segment] = ((checksums[segment] as number) + checksum) | 0
      total = (total + checksum) | 0
    }
    this.#copy = undefined
    this.checksum = (this.checksum + total) >>> 0
  }

  /** Removes a hash that was added earlier. Bit i of the result is set if the counter of its i-th position fell to zero. */
  remove(low: number, high: number): number {
    const counts = this.#counts
    let fallen = 0
    const positions = this.#positions
    positionsOf(low, high, this.#mask, positions)
    for (let i = 0; i < HASH_POSITIONS; i++) {
      const position = positions[i] as number
      const shift = (position & 1) << 2
      const byte = counts[position >>> 1] as number
      const count = (byte >>> shift) & 15
      if (count === 0) throw new Error('cannot remove a topic filter that is not in the Bloom filter')
      if (count < SATURATED) {
        counts[position >>> 1] = byte - (1 << shift)
        if (count === 1) {
          this.#flip(position, -positionChecksum(position))
          fallen |= 1 << i
        }
      }
    }
    return fallen
  }

  /** Returns a copy of one segment's bitmap, lowest position first. */
  segment(index: number): Uint32Array {
    return this.#set.slice(index * SEGMENT_WORDS, (index + 1) * SEGMENT_WORDS)
  }

  /**
   * Returns read-only copies of these segments. Many segments are views of one copy of the whole bitmap, which callers share until the
   * next change. Unlike thousands of small blocks, that copy is returned to the operating system when it is freed.
   */
  segments(indexes: readonly number[]): Segment[] {
    if (indexes.length <= SEPARATE_COPIES_MAX)
      return indexes.map(index => ({ index, words: this.segment(index) }))
    const copy = this.#copy?.deref() ?? this.#set.slice()
    this.#copy = new WeakRef(copy)
    return indexes.map(index => ({
      index,
      words: copy.subarray(index * SEGMENT_WORDS, (index + 1) * SEGMENT_WORDS),
    }))
  }

  #flip(position: number, checksum: number): void {
    this.#copy = undefined
    const word = position >>> 5
    this.#set[word] = (this.#set[word] as number) ^ (1 << (position & 31))
    const segment = position >>> SEGMENT_BITS
    this.checksums[segment] = (this.checksums[segment] as number) + checksum
    this.checksum = (this.checksum + checksum) >>> 0
  }
}

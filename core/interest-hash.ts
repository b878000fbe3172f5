/**
 * Maps topic filters to 64-bit hashes and Bloom filter positions, identically on every node (gossip/WIRE.md).
 *
 * Used by the node that owns an interest, which counts positions, and by its peers, which look topics up. The hasher stores its last result
 * so that hashing does not allocate. Invariant: a position in a Bloom filter of size 2^k is the low k bits of the position in any larger
 * one, so a Bloom filter can be widened by repeating it.
 */

/** Bloom filter positions per topic filter. Fixed by the wire format: a filter's removal carries one flag bit per position. */
export const HASH_POSITIONS = 7
/** log2 of the positions per segment (4 KiB of bits). A segment is the unit of checksums and repair. */
export const SEGMENT_BITS = 15
export const SEGMENT_POSITIONS = 1 << SEGMENT_BITS
/** A segment's bitmap has this many 32-bit words. */
export const SEGMENT_WORDS = SEGMENT_POSITIONS / 32
/** log2 of the positions in the smallest Bloom filter, which has one segment. */
export const BLOOM_BITS_MIN = 15
/** log2 of the positions in the largest Bloom filter. */
export const BLOOM_BITS_MAX = 26

/** The MurmurHash3 finalizer: every input bit flips every output bit with a probability of about ½. */
export function mix32(value: number): number {
  let x = value
  x = Math.imul(x ^ (x >>> 16), 0x85ebca6b)
  x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35)
  return x ^ (x >>> 16)
}

/** An unsigned 32-bit hash: FNV-1a over the UTF-16 code units, mixed so that the low bits depend on all the others. */
export function hashText(text: string, seed = 0x811c9dc5): number {
  let hash = seed
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  return mix32(hash) >>> 0
}

/** Returns the contribution of a set position to its segment's checksum, modulo 2^32. */
export function positionChecksum(position: number): number {
  return mix32(position + 0x9e3779b9)
}

/** Returns the sum of `positionChecksum`, modulo 2^32, of the set positions in a bitmap that begins at position `first`. */
export function bitmapChecksum(words: Uint32Array, first: number): number {
  let checksum = 0
  for (let i = 0; i < words.length; i++)
    for (let bits = (words[i] as number) | 0; bits !== 0; bits &= bits - 1)
      checksum = (checksum + positionChecksum(first + 32 * i + 31 - Math.clz32(bits & -bits))) | 0
  return checksum >>> 0
}

/**
 * Hashes strings to 64 bits in two 32-bit lanes. `cluster` is the seed. Interest hashes use the cluster name, so topics that collide in
 * one cluster do not collide in all. Each step consumes two UTF-16 code units; the lanes are mixed at the end.
 */
export class TopicHasher {
  readonly #seedLow: number
  readonly #seedHigh: number
  /** The low half of the last hash. Like `high`, a signed 32-bit integer. */
  low = 0
  high = 0
  /** The last prefix passed to `hashParts`, and the lanes after its complete pairs of code units. */
  #prefix: string | undefined
  #prefixLow = 0
  #prefixHigh = 0

  constructor(cluster: string) {
    this.#seedLow = 0x243f6a88
    this.#seedHigh = 0x13198a2e
    this.hash(cluster)
    this.#seedLow = this.low
    this.#seedHigh = this.high
  }

  /** Hashes `text` up to index `end` into `low` and `high`. */
  hash(text: string, end = text.length): void {
    this.#hashRest(text, 0, end, this.#seedLow, this.#seedHigh, end)
  }

  /** Like `hash(prefix + suffix)`, but reads the prefix only once for consecutive calls that share it. */
  hashParts(prefix: string, suffix: string): void {
    if (suffix === '') return this.hash(prefix)
    if (prefix !== this.#prefix) this.#setPrefix(prefix)
    const end = suffix.length
    const length = prefix.length + end
    if (prefix.length % 2 === 0)
      return this.#hashRest(suffix, 0, end, this.#prefixLow, this.#prefixHigh, length)
    const two = prefix.charCodeAt(prefix.length - 1) | (suffix.charCodeAt(0) << 16)
    this.#hashRest(suffix, 1, end, stepLow(this.#prefixLow, two), stepHigh(this.#prefixHigh, two), length)
  }

  #setPrefix(prefix: string): void {
    let a = this.#seedLow
    let b = this.#seedHigh
    for (let i = 0; i + 1 < prefix.length; i += 2) {
      const two = prefix.charCodeAt(i) | (prefix.charCodeAt(i + 1) << 16)
      a = stepLow(a, two)
      b = stepHigh(b, two)
    }
    this.#prefix = prefix
    this.#prefixLow = a
    this.#prefixHigh = b
  }

  /** Continues the two lanes with `text` from index `from` to `end`, and completes the hash of a string of `length` code units. */
  #hashRest(text: string, from: number, end: number, low: number, high: number, length: number): void {
    let a = low
    let b = high
    let i = from
    for (; i + 1 < end; i += 2) {
      const two = text.charCodeAt(i) | (text.charCodeAt(i + 1) << 16)
      a = stepLow(a, two)
      b = stepHigh(b, two)
    }
    if (i < end) {
      const one = text.charCodeAt(i)
      a = Math.imul(a ^ one, 0x9e3779b1)
      b = Math.imul(b ^ one, 0x85ebca77)
    }
    a ^= length
    a = Math.imul(a ^ (a >>> 16) ^ (b << 7), 0x85ebca6b)
    b = Math.imul(b ^ (b >>> 15) ^ length, 0xc2b2ae35)
    a = mix32(a ^ (b >>> 13))
    b = mix32(b ^ a)
    this.low = a
    this.high = b
  }
}

function stepLow(lane: number, two: number): number {
  const mixed = Math.imul(lane ^ two, 0x9e3779b1)
  return (mixed << 13) | (mixed >>> 19)
}

function stepHigh(lane: number, two: number): number {
  const mixed = Math.imul(lane ^ two, 0x85ebca77)
  return (mixed << 17) | (mixed >>> 15)
}

/** All Bloom filter positions of a topic filter fall in one block of this size, for memory locality. */
export const BLOCK_POSITIONS = 1024
/** Bits in an offset within a block. */
const OFFSET_BITS = 10

/** Derives a third 32-bit word from a hash's two lanes, which lack the bits for all seven positions. */
export function thirdLane(low: number, high: number): number {
  const mixed = Math.imul(low ^ 0x27d4eb2f, 0x9e3779b1) ^ Math.imul(high, 0x85ebca77)
  return mixed ^ (mixed >>> 15)
}

/**
 * Writes a topic filter's positions in a Bloom filter of size `mask` + 1 (a power of two) to `into`. `low` selects the
 * block and the first position, `high` the next three, the third lane the last three. `BloomTable.match` inlines this.
 */
export function positionsOf(low: number, high: number, mask: number, into: Uint32Array): void {
  const offset = BLOCK_POSITIONS - 1
  const block = low & mask & ~offset
  const third = thirdLane(low, high)
  into[0] = block | (low & offset)
  into[1] = block | (high & offset)
  into[2] = block | ((high >>> OFFSET_BITS) & offset)
  into[3] = block | ((high >>> (2 * OFFSET_BITS)) & offset)
  into[4] = block | (third & offset)
  into[5] = block | ((third >>> OFFSET_BITS) & offset)
  into[6] = block | ((third >>> (2 * OFFSET_BITS)) & offset)
}

/**
 * Returns what one pattern, a filter that is announced verbatim (gossip/WIRE.md), adds to the checksum of a node's patterns.
 * `members` is 1 for an unshared wildcard filter.
 */
export function patternChecksum(hasher: TopicHasher, group: string, filter: string, members: number): number {
  hasher.hash(`${group}/${filter}`)
  return mix32(hasher.low + Math.imul(hasher.high, members))
}

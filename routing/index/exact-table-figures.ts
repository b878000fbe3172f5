import { BLOCK_POSITIONS, HASH_POSITIONS, SEGMENT_POSITIONS } from '../../core/interest-hash.ts'

/** Number of evenly spaced segments to sample. Smaller tables are read completely. */
const SAMPLED_SEGMENTS_MAX = 8
const SEGMENT_BLOCKS = SEGMENT_POSITIONS / BLOCK_POSITIONS

/** Statistics of the local copy of a peer's Bloom filter of exact and hashed wildcard filters. A large Bloom filter is only sampled. */
export interface ExactTable {
  /** The Bloom filter has 2^bits positions. */
  readonly bits: number
  /** Number of positions that are set. */
  readonly setPositions: number
  /** Number of topic filters, estimated from `setPositions`. */
  readonly estimatedFilters: number
  /** Probability of a false match when looking up one topic filter that the peer does not have. */
  readonly falsePositiveRate: number
}

/**
 * Estimates a Bloom filter's fill, number of topic filters and false-positive rate. `segment` returns one bit per position.
 *
 * All positions of a topic filter are in one block, so blocks fill unevenly. The false-positive rate is therefore the
 * mean of the blocks' rates, not the rate at the mean fill.
 */
export function exactTableFigures(bits: number, segment: (index: number) => Uint32Array): ExactTable {
  const segments = 2 ** bits / SEGMENT_POSITIONS
  const step = Math.max(1, segments / SAMPLED_SEGMENTS_MAX)
  let sampled = 0
  let set = 0
  let filters = 0
  let wrong = 0
  for (let index = 0; index < segments; index += step) {
    const words = segment(index)
    for (let block = 0; block < SEGMENT_BLOCKS; block++) {
      const held = setInBlock(words, block)
      const share = held / BLOCK_POSITIONS
      sampled++
      set += held
      wrong += share ** HASH_POSITIONS
      // A full block would give an infinite estimate, so assume one free position.
      const free = Math.max(1, BLOCK_POSITIONS - held) / BLOCK_POSITIONS
      filters += Math.log(free) / (HASH_POSITIONS * Math.log(1 - 1 / BLOCK_POSITIONS))
    }
  }
  return {
    bits,
    setPositions: Math.round(set * step),
    estimatedFilters: Math.round(filters * step),
    falsePositiveRate: wrong / sampled,
  }
}

function setInBlock(words: Uint32Array, block: number): number {
  const blockWords = BLOCK_POSITIONS / 32
  let count = 0
  for (const word of words.subarray(block * blockWords, (block + 1) * blockWords))
    for (let bits = word | 0; bits !== 0; bits &= bits - 1) count++
  return count
}

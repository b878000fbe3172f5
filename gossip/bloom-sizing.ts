/**
 * Sizes a node's Bloom filter (PROTOCOL 8.6).
 *
 * `lookups` is the number of Bloom filter lookups that routing one message takes: for each peer, one for the topic and one per matching
 * wildcard summary. Each can be a false positive, so a larger cluster needs more positions per topic filter.
 */
// Import only the formula: the package's entry point adds to the global `Reflect` and loads about 170 files. Its version is pinned.
import { optimalFilterSize } from 'bloom-filters/dist/formulas.js'
import { BLOCK_POSITIONS, BLOOM_BITS_MAX, BLOOM_BITS_MIN, HASH_POSITIONS } from '../core/interest-hash.ts'

/** Expected forwards per message that false positives may cause, summed over all peers. */
export const WASTED_FORWARDS_MAX = 0.04
/** The nominal false-positive rate that sets the minimum size: about 15 positions per topic filter. */
const BASE_ERROR_RATE = 1 / 1400
/** A Bloom filter is shrunk when a smaller one would hold this many times the current number of topic filters. */
const SHRINK_FACTOR = 8

/** Filter count at which the sizing formula is evaluated; large enough to make its rounding negligible. */
const SAMPLE_COUNT = 5_000_000
const POSITIONS_PER_FILTER_MIN = optimalFilterSize(SAMPLE_COUNT, BASE_ERROR_RATE) / SAMPLE_COUNT

/**
 * Returns the expected false-positive rate of one lookup in a Bloom filter of 2^bits positions that holds `count` topic filters.
 *
 * A lookup matches if none of its positions is unset. The sum applies inclusion-exclusion to the number of unset positions, with a
 * Poisson-distributed number of topic filters per block.
 */
export function falsePositiveRate(count: number, bits: number): number {
  const filtersPerBlock = (count * BLOCK_POSITIONS) / 2 ** bits
  let rate = 0
  let signedBinomial = 1
  for (let unset = 0; unset <= HASH_POSITIONS; unset++) {
    const chanceToSetAny = 1 - (1 - 1 / BLOCK_POSITIONS) ** (HASH_POSITIONS * unset)
    rate += signedBinomial * Math.exp(-filtersPerBlock * chanceToSetAny)
    signedBinomial *= -(HASH_POSITIONS - unset) / (unset + 1)
  }
  return Math.max(0, rate)
}

/** Returns log2 of the minimum size for `count` topic filters, which is enough in a small cluster. */
export function minimumBloomBits(count: number): number {
  const positions = Math.ceil(count * POSITIONS_PER_FILTER_MIN)
  return Math.min(BLOOM_BITS_MAX, Math.max(BLOOM_BITS_MIN, Math.ceil(Math.log2(Math.max(1, positions)))))
}

/** Returns log2 of the smallest size for `count` topic filters that meets `WASTED_FORWARDS_MAX`, or else of the largest size. */
export function bloomBitsFor(count: number, lookups: number): number {
  let bits = minimumBloomBits(count)
  while (bits < BLOOM_BITS_MAX && lookups * falsePositiveRate(count, bits) > WASTED_FORWARDS_MAX) bits++
  return bits
}

/** Returns log2 of the Bloom filter size to use for `count` topic filters: `bits` if the current size is adequate. */
export function bloomBitsAfter(bits: number, count: number, lookups: number): number {
  const wanted = bloomBitsFor(count, lookups)
  return wanted > bits || bloomBitsFor(count * SHRINK_FACTOR, lookups) < bits ? wanted : bits
}

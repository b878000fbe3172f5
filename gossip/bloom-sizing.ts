/**
 * Sizes a node's Bloom filter with the formula of the `bloom-filters` package, rounded up to a power of two.
 *
 * At capacity, its false-positive rate is up to 1.7 times `TARGET_ERROR_RATE`, because it is a blocked Bloom filter
 * with a fixed number of hash positions.
 */
// Import only the formula: the package's entry point adds to the global `Reflect` and loads about 170 files. Its version is pinned.
import { optimalFilterSize } from 'bloom-filters/dist/formulas.js'
import { BLOOM_BITS_MAX, BLOOM_BITS_MIN } from '../core/interest-hash.ts'

/**
 * Target false-positive rate. It needs about 15 positions per topic filter, so the largest Bloom filter holds 4.45 million. False
 * positives add up across nodes: with 80 processes whose Bloom filters are full, 100 messages cause up to ten unnecessary forwards.
 */
const TARGET_ERROR_RATE = 1 / 1400
/** A Bloom filter is shrunk when a smaller one would hold this many times the current number of topic filters. */
const SHRINK_FACTOR = 8

/** Filter count at which the sizing formula is evaluated; large enough to make its rounding negligible. */
const SAMPLE_COUNT = 5_000_000
const POSITIONS_PER_FILTER = optimalFilterSize(SAMPLE_COUNT, TARGET_ERROR_RATE) / SAMPLE_COUNT

/** Returns k for the smallest Bloom filter of 2^k positions that holds `count` topic filters, clamped to the supported sizes. */
export function bloomBitsFor(count: number): number {
  const positions = Math.ceil(count * POSITIONS_PER_FILTER)
  return Math.min(BLOOM_BITS_MAX, Math.max(BLOOM_BITS_MIN, Math.ceil(Math.log2(Math.max(1, positions)))))
}

/** Returns log2 of the Bloom filter size to use for `count` topic filters: `bits` if the current size is adequate. */
export function bloomBitsAfter(bits: number, count: number): number {
  const wanted = bloomBitsFor(count)
  return wanted > bits || bloomBitsFor(count * SHRINK_FACTOR) < bits ? wanted : bits
}

import { bloomBitsFor } from '../../gossip/bloom-sizing.ts'
import { BLOCK_POSITIONS, HASH_POSITIONS } from '../../core/interest-hash.ts'

/** Above this mean number of entries per block, a Bloom filter is treated as full: its false positive rate is 1. */
const FULL_BLOCK = 4_000

/**
 * Returns the expected false positive rate of a production-sized Bloom filter holding `filters` entries. Entries per
 * block are Poisson distributed; the rate is the mean of each block's fill ratio raised to the number of hash
 * positions.
 */
export function expectedFalsePositiveRate(filters: number): number {
  const perBlock = (filters * BLOCK_POSITIONS) / 2 ** bloomBitsFor(filters)
  if (perBlock > FULL_BLOCK) return 1
  // Sum only the Poisson terms that are not negligible.
  const spread = 12 * Math.sqrt(perBlock) + 12
  const from = Math.max(0, Math.floor(perBlock - spread))
  const to = Math.ceil(perBlock + spread)
  let share = 0
  let logFactorial = 0
  for (let i = 2; i <= from; i++) logFactorial += Math.log(i)
  for (let count = from; count <= to; count++) {
    if (count > from && count > 1) logFactorial += Math.log(count)
    const probability = Math.exp(count * Math.log(perBlock || Number.MIN_VALUE) - perBlock - logFactorial)
    const full = -Math.expm1(HASH_POSITIONS * count * Math.log1p(-1 / BLOCK_POSITIONS))
    share += probability * full ** HASH_POSITIONS
  }
  return share
}

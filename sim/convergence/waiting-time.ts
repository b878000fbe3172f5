import type { Random } from '../../core/ports/random.ts'

/** Standard normal quantile of 0.99. */
const Z99 = 2.326

/**
 * Returns a sampler for the part of a measured latency that is not CPU work: waiting for event loop turns, the kernel or a disk.
 * It is lognormal with the measured median and P99, each minus `workMs`, or zero if that work exceeds the median.
 */
export function waitingTime(p50Ms: number, p99Ms: number, workMs: number, random: Random): () => number {
  const median = p50Ms - workMs
  if (median <= 0) return () => 0
  const sigma = Math.log(Math.max(median, p99Ms - workMs) / median) / Z99
  return () => median * Math.exp(sigma * standardNormal(random))
}

/** Box-Muller transform. */
function standardNormal(random: Random): number {
  return Math.sqrt(-2 * Math.log(1 - random.fraction())) * Math.cos(2 * Math.PI * random.fraction())
}

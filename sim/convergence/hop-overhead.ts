import type { Random } from '../../core/ports/random.ts'
import type { PointCosts } from './point.ts'

/** Standard normal quantile of 0.99. */
const Z99 = 2.326

/**
 * Returns a sampler for the part of a measured gossip hop that is not CPU work: waiting for event loop turns, timers
 * and the kernel. It is lognormal with the measured median and P99, each minus the CPU work, or zero if that work exceeds the median.
 */
export function hopOverhead(costs: PointCosts, random: Random): () => number {
  const workMs = costs.gossipSendMs + costs.gossipReceiveMs + costs.wakeMs
  const median = costs.gossipHopMsP50 - workMs
  if (median <= 0) return () => 0
  const sigma = Math.log(Math.max(median, costs.gossipHopMsP99 - workMs) / median) / Z99
  return () => median * Math.exp(sigma * standardNormal(random))
}

/** Box-Muller transform. */
function standardNormal(random: Random): number {
  return Math.sqrt(-2 * Math.log(1 - random.fraction())) * Math.cos(2 * Math.PI * random.fraction())
}

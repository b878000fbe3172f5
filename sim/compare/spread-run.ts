/** Measures subscription propagation with the engine of `sim convergence`, in one rack and with one core per node. */
import type { SubscriptionMode } from '../../core/ports/subscription-mode.ts'
import type { PointCosts } from '../convergence/point.ts'
import { runPoint } from '../convergence/run-point.ts'
import { parseScenario, pointsOf, type Scenario } from '../convergence/scenario.ts'

export interface SpreadTask {
  readonly kind: 'spread'
  readonly mode: SubscriptionMode
  readonly seed: number
  readonly nodes: number
  /** Expected number of changes; their arrivals are random. */
  readonly changes: number
  readonly changesPerSecond: number
  readonly costs: PointCosts
}

/** The times last until every node routes to the subscriber. They are infinite if that never happened. */
export interface SpreadResult {
  /** Messages of subscription changes read from the coordination store, summed over all nodes; zero in gossip mode. */
  readonly recorded: number
  /** Number of changes measured. */
  readonly spread: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly meanMs: number
  readonly maxMs: number
}

export async function runSpread(task: SpreadTask): Promise<SpreadResult> {
  const { mode, seed, nodes, changes, changesPerSecond, costs } = task
  // The flags of `sim compare` allow shorter and longer runs than a scenario does, so only the defaults come from one.
  const [defaults] = pointsOf(parseScenario({ profile: 'one-rack' }) as Scenario)
  const settings = { ...defaults!, mode, seed, nodes, changesPerSecond, seconds: changes / changesPerSecond }
  const { fault, everywhere, etcd } = await runPoint(settings, costs)
  if (fault !== undefined)
    return { recorded: 0, spread: 0, p50Ms: Infinity, p99Ms: Infinity, meanMs: Infinity, maxMs: Infinity }
  const { count, p50, p99, mean, max } = everywhere
  return { recorded: etcd.deltasRead, spread: count, p50Ms: p50, p99Ms: p99, meanMs: mean, maxMs: max }
}

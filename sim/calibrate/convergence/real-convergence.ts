import { pathToFileURL } from 'node:url'
import { startSettledCluster, withoutDrain } from '../../../bench/mesh/linked-nodes.ts'
import { etcd } from '../../../bench/peers/etcd.ts'
import { readMetric } from '../../../bench/scale/clients.ts'
import { placeOn, scoped } from '../../../bench/scope.ts'
import { siblingScript } from '../../../bench/sibling-script.ts'
import type { SubscriptionMode } from '../../../core/ports/subscription-mode.ts'
import type { Percentiles } from '../../convergence/point.ts'
import { percentilesOf } from '../../convergence/propagation-log.ts'
import type { Lab } from '../lab.ts'
import { ConvergenceObserver, type ObservedLoad } from './observer.ts'

export interface ClusterShape {
  readonly mode: SubscriptionMode
  readonly machines: number
  readonly workers: number
}

export interface RealConvergence extends ClusterShape, ObservedLoad {
  /** Percentiles of `Sample.sentMs`. */
  readonly sent: Percentiles
  /** Percentiles of `Sample.arrivedMs`. */
  readonly arrived: Percentiles
  readonly deltasRelayed: number
}

/** Warm-up before each load, as a fraction of its duration. */
export const WARM_UP_SHARE = 0.4
/** Enough changes for V8 to optimize the code. From 100 per second, deltas would bypass gossipsub. */
const WARM_UP_CHANGES_PER_SECOND_MIN = 70

/** Starts etcd and the broker processes, all unpinned, and measures the loads in turn. */
export function realConvergence(
  lab: Lab,
  shape: ClusterShape,
  loads: readonly ObservedLoad[],
): Promise<RealConvergence[]> {
  const { mode, machines, workers } = shape
  const preload = pathToFileURL(siblingScript(import.meta.url, './small-cluster-relays'))
  // Workers inherit the environment, but not the primary's flags.
  const options = workers > 1 ? { workers, env: { NODE_OPTIONS: `--import ${preload.href}` } } : { workers }
  const configuration = { ...withoutDrain, routing: { mode } }
  return scoped(lab, async etcdScope => {
    const broker = etcdScope.own(await etcd.start({ ...placeOn(etcdScope, 'unpinned'), tuneFor: 'latency' }))
    return await scoped(lab, async scope => {
      const nodes = await startSettledCluster({ ...scope, broker }, machines, configuration, options)
      const observer = scope.own(new ConvergenceObserver(lab.signal))
      await observer.connect(nodes, workers)
      const deltasRelayed = async (): Promise<number> => {
        const counts = nodes.map(({ adminUrl }) =>
          readMetric(adminUrl, 'grapevine_gossip_deltas_relayed_total'),
        )
        return (await Promise.all(counts)).reduce((sum, count) => sum + count)
      }
      const results: RealConvergence[] = []
      for (const load of loads) {
        lab.progress(`convergence: ${caseName({ ...shape, ...load })}`)
        await observer.run({
          ...load,
          seconds: WARM_UP_SHARE * load.seconds,
          changesPerSecond: Math.max(WARM_UP_CHANGES_PER_SECOND_MIN, load.changesPerSecond),
        })
        const relayedBefore = await deltasRelayed()
        const samples = await observer.run(load)
        results.push({
          ...shape,
          ...load,
          sent: percentilesOf(samples.map(({ sentMs }) => sentMs)),
          arrived: percentilesOf(samples.map(({ arrivedMs }) => arrivedMs)),
          deltasRelayed: (await deltasRelayed()) - relayedBefore,
        })
      }
      return results
    })
  })
}

export function caseName({ mode, machines, workers, changesPerSecond }: ClusterShape & ObservedLoad): string {
  const members = workers > 1 ? `${machines} × ${workers} workers with relays` : `${machines} nodes`
  return `${mode} mode, ${members}, ${changesPerSecond} changes/s`
}

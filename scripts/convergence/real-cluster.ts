/** Runs the workload of `sim convergence` on broker processes in network namespaces. */
import type { Scope } from '../../bench/scope.ts'
import {
  ConvergenceObserver,
  FILTERS_PER_MEMBER,
  type Sample,
} from '../../sim/calibrate/convergence/observer.ts'
import { ClusterLab } from '../../test/faults/cluster-lab.ts'
import { type Impairment, type NetworkReading, whileImpaired } from './impaired-switch.ts'

export const WORKLOAD = { nodes: 4, changesPerSecond: 20, filtersPerNode: FILTERS_PER_MEMBER }
const MODES = ['gossip', 'etcd'] as const
const IMPAIRMENTS: readonly Impairment[] = [
  { latencyMs: 0, loss: 0 },
  { latencyMs: 0, loss: 0.02 },
  { latencyMs: 20, loss: 0 },
]
/** Lets V8 optimize the mode's code. From 100 changes per second, deltas would bypass gossipsub. */
const WARM_UP = { changesPerSecond: 70, samplesPerSecond: 20, seconds: 10 }
/** Unmeasured load before a measurement, while TCP adapts to the network. */
const MARGIN_SECONDS = 4
const nodeIds = Array.from({ length: WORKLOAD.nodes }, (_, index) => `n${index}`)

export interface RealRun {
  readonly settings: Impairment & { readonly mode: (typeof MODES)[number]; readonly seconds: number }
  readonly network: NetworkReading
  /** For each change, the time until every node routed to the subscriber, or null if one never did. */
  readonly samplesMs: readonly (number | null)[]
}

export async function measureRealCluster(
  { directory, signal }: Scope,
  seconds: number,
  progress: (text: string) => void,
): Promise<RealRun[]> {
  progress(`starting etcd and ${WORKLOAD.nodes} brokers`)
  const lab = await ClusterLab.start(WORKLOAD.nodes, {}, { signal })
  const observer = new ConvergenceObserver(signal)
  const { changesPerSecond } = WORKLOAD
  const load = { changesPerSecond, samplesPerSecond: changesPerSecond, seconds }
  try {
    await observer.connect(nodeIds.map(nodeId => ({ port: 0, path: lab.node(nodeId).mqtt })))
    const runs: RealRun[] = []
    for (const mode of MODES) {
      progress(`warming up ${mode} mode`)
      if ((await lab.grapevine('n0', 'mode', 'set', mode)) !== 0)
        throw new Error(`the switch to ${mode} mode failed:\n${lab.output}`)
      await observer.run(WARM_UP)
      for (const impairment of IMPAIRMENTS) {
        progress(`measuring ${runs.length + 1} of ${MODES.length * IMPAIRMENTS.length} for ${seconds} s`)
        let samples: Sample[] = []
        const network = await whileImpaired(lab.network, directory, impairment, async () => {
          await observer.run({ ...load, seconds: MARGIN_SECONDS })
          samples = await observer.run(load)
        })
        runs.push({
          settings: { mode, ...impairment, seconds },
          network,
          samplesMs: samples.map(({ sentMs }) => (Number.isFinite(sentMs) ? sentMs : null)),
        })
      }
    }
    return runs
  } finally {
    await observer.stop()
    await lab.close()
  }
}

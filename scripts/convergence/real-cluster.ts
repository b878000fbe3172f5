/** Runs the workload of `sim convergence` on broker processes in network namespaces. */
import { connect } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Scope } from '../../bench/scope.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { ClusterLab } from '../../test/faults/cluster-lab.ts'
import { LabClient } from '../../test/faults/lab-client.ts'
import { type Impairment, type NetworkReading, whileImpaired } from './impaired-switch.ts'
import type { ProbeEvents } from './probe.ts'

export const WORKLOAD = { nodes: 10, changesPerSecond: 20, filtersPerNode: 1000 }
const MODES = ['gossip', 'etcd'] as const
const IMPAIRMENTS: readonly Impairment[] = [
  { latencyMs: 0, loss: 0 },
  { latencyMs: 0, loss: 0.02 },
  { latencyMs: 20, loss: 0 },
]
/** Lets V8 optimize the mode's code. From 100 changes per second, deltas would bypass gossipsub. */
const WARM_UP = { changesPerSecond: 70, seconds: 20 }
/** Unmeasured load before a measurement, while TCP adapts to the network, and after it, while the last changes arrive. */
const MARGIN_SECONDS = 4
const nodeIds = Array.from({ length: WORKLOAD.nodes }, (_, index) => `n${index}`)

export interface RealRun {
  readonly settings: Impairment & { readonly mode: (typeof MODES)[number]; readonly seconds: number }
  readonly network: NetworkReading
  /** For each change, the time until the last node sent its `applied` acknowledgement, or null if one never did. */
  readonly samplesMs: readonly (number | null)[]
}

export async function measureRealCluster(
  { directory, signal }: Scope,
  seconds: number,
  progress: (text: string) => void,
): Promise<RealRun[]> {
  progress(`starting etcd and ${WORKLOAD.nodes} brokers`)
  const probe = new URL(`probe.ts?directory=${encodeURIComponent(directory)}`, import.meta.url)
  const lab = await ClusterLab.start(WORKLOAD.nodes, {}, { nodeArgs: ['--import', probe.href], signal })
  try {
    const subscribe = await connectSubscribers(lab, signal)
    const runs: RealRun[] = []
    for (const mode of MODES) {
      progress(`warming up ${mode} mode`)
      if ((await lab.grapevine('n0', 'mode', 'set', mode)) !== 0)
        throw new Error(`the switch to ${mode} mode failed:\n${lab.output}`)
      await subscribe(WARM_UP.seconds, WARM_UP.changesPerSecond)
      for (const impairment of IMPAIRMENTS) {
        progress(`measuring ${runs.length + 1} of ${MODES.length * IMPAIRMENTS.length} for ${seconds} s`)
        let filters: string[] = []
        const network = await whileImpaired(lab.network, directory, impairment, async () => {
          await subscribe(MARGIN_SECONDS)
          filters = await subscribe(seconds)
          await subscribe(MARGIN_SECONDS)
        })
        const events = await Promise.all(
          nodeIds.map(nodeId => json(connect(join(directory, nodeId))) as Promise<ProbeEvents>),
        )
        runs.push({
          settings: { mode, ...impairment, seconds },
          network,
          samplesMs: filters.map(filter => convergenceMs(filter, events)),
        })
      }
    }
    return runs
  } finally {
    await lab.close()
  }
}

/** Adds the initial subscriptions. The returned function adds more, with Poisson arrivals on random nodes, and returns their filters. */
async function connectSubscribers(lab: ClusterLab, signal: AbortSignal) {
  const clients = nodeIds.map(nodeId => new LabClient(nodeId, lab.node(nodeId).mqtt, { clientId: nodeId }))
  for (const [index, client] of clients.entries()) {
    await client.connack
    await Promise.all(
      Array.from({ length: WORKLOAD.filtersPerNode }, (_, filter) =>
        client.subscribe(`fill/${index}/${filter}`, 0),
      ),
    )
  }
  const random = SeededRandom.for(1, 'workload')
  let count = 0
  return async (seconds: number, perSecond = WORKLOAD.changesPerSecond): Promise<string[]> => {
    const filters: string[] = []
    let dueMs = performance.now()
    while (filters.length < seconds * perSecond) {
      dueMs -= (Math.log(1 - random.fraction()) * 1000) / perSecond
      await sleep(Math.max(0, dueMs - performance.now()), undefined, { signal })
      const filter = `change/${++count}${count % 4 === 0 ? '/+' : ''}`
      filters.push(filter)
      void clients[random.uint32() % clients.length]?.subscribe(filter, 0)
    }
    return filters
  }
}

/** `events` is in the order of `nodeIds`. */
function convergenceMs(filter: string, events: readonly ProbeEvents[]): number | null {
  for (const [index, { changes }] of events.entries()) {
    const change = changes.find(candidate => candidate.filter === filter)
    if (change === undefined) continue
    const { atMs, sequence = Infinity } = change
    const times = events
      .toSpliced(index, 1)
      .map(
        ({ applied }) =>
          applied.find(ack => ack.origin === nodeIds[index] && ack.sequence >= sequence)?.atMs ?? Infinity,
      )
    return times.includes(Infinity) ? null : Math.max(...times) - atMs
  }
  throw new Error(`no broker recorded the subscription to ${filter}`)
}

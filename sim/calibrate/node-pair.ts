import { spawnSync } from 'node:child_process'
import { startLoad } from '../../bench/load-generator.ts'
import type { FlowResult, FlowSpec } from '../../bench/load/flow-spec.ts'
import { type LinkedNodes, startCluster } from '../../bench/mesh/linked-nodes.ts'
import { waitForCensus } from '../../bench/mesh/wait-for-census.ts'
import type { Lab } from './lab.ts'
import { withEtcd } from './store-readings.ts'

/** Two nodes of one cluster. The clients of `flow` run in a separate load generator process. */
export interface Pair {
  readonly nodes: LinkedNodes
  /** Runs a flow with its publishers at the first node and its subscribers at the first or the second. */
  readonly flow: (spec: FlowSpec, subscribersAt: 'first' | 'second') => Promise<FlowResult>
  /**
   * Moves the second node from the load generator's core to the first node's. A fixed-rate generator never sleeps, so a
   * node on its core would receive messages in unrealistic batches. Do not use it for bulk runs, in which the two nodes
   * would compete for the core.
   */
  readonly leaveLoad: () => void
}

/**
 * Runs `use` with two real node processes and an etcd, and stops them afterwards. `barrier` applies to every SUBSCRIBE;
 * with `all`, no message is missed at the start of a cross-node flow. `batchIntervalMs` overrides the batch interval of
 * subscription changes.
 */
export async function withPair<T>(
  lab: Lab,
  barrier: 'local' | 'all',
  use: (pair: Pair) => Promise<T>,
  {
    batchIntervalMs,
    replicationFactor = 2,
  }: { readonly batchIntervalMs?: number; readonly replicationFactor?: number } = {},
): Promise<T> {
  const { cores, windowMs } = lab
  const configuration = {
    sessions: { inflightMax: 1000, drainTimeoutMs: 0, replicationFactor },
    // On a noisy machine, delayed messages must queue instead of being dropped.
    queues: { sessionMessagesMax: 1_000_000, sessionBytesMax: 2 ** 30 },
    routing: { subackBarrier: barrier, ...(batchIntervalMs === undefined ? {} : { batchIntervalMs }) },
  }
  return await withEtcd(lab, async (broker, scope) => {
    const load = startLoad(scope)
    const timing = { warmupMs: windowMs / 3, measureMs: windowMs }
    // Coalescing puts several forwards into each chunk between two nodes, but not in a large cluster. The model adds that effect.
    const mqtt = { coalesceInput: false }
    const nodes = await startCluster({ ...scope, broker }, ['broker', 'load'], configuration, { mqtt })
    const [first, second] = nodes
    await waitForCensus(
      lab,
      nodes.map(({ adminUrl }) => adminUrl),
    )
    const at = { version: 4, port: first.port, pid: first.pid } as const
    const flow: Pair['flow'] = (spec, subscribersAt) => {
      const subscribers =
        subscribersAt === 'second' ? { subscribers: { port: second.port, pid: second.pid } } : {}
      return load.call('flow', spec, { ...at, ...subscribers }, timing)
    }
    const leaveLoad = (): void => {
      if (cores === null) return
      const moved = spawnSync('taskset', ['-a', '-c', '-p', String(cores.broker), String(second.pid)])
      if (moved.status !== 0) throw new Error(`taskset failed to move the node: ${String(moved.stderr)}`)
    }
    return await use({ nodes, flow, leaveLoad })
  })
}

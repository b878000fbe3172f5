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
  const { windowMs } = lab
  const configuration = {
    sessions: { inflightMax: 1000, drainTimeoutMs: 0, replicationFactor },
    // On a noisy machine, delayed messages must queue instead of being dropped.
    queues: { sessionMessagesMax: 1_000_000, sessionBytesMax: 2 ** 30 },
    routing: { subackBarrier: barrier, ...(batchIntervalMs === undefined ? {} : { batchIntervalMs }) },
  }
  return await withEtcd(lab, async (broker, scope) => {
    const load = startLoad(scope)
    const timing = { warmupMs: windowMs / 3, measureMs: windowMs }
    const nodes = await startCluster({ ...scope, broker }, ['broker', 'load'], configuration)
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
    return await use({ nodes, flow })
  })
}

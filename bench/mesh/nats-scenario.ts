import type { FlowResult } from '../load/flow-spec.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { nats, withNatsCluster } from '../peers/nats.ts'
import { flowFault, pairs } from '../scenarios/flow-scenario.ts'
import type { RunContext, Scenario } from '../scenarios/scenario.ts'
import { withTwoNodes } from './linked-nodes.ts'

/** Compares the same cross-node flow on three-node clusters of Grapevine and NATS. */
export const natsScenario: Scenario = {
  id: 'mesh-nats',
  title: 'Between two of three nodes, compared with NATS, QoS 0',
  group: 'mesh',
  description:
    '10 publishers at one of three nodes, each to a subscriber at another; 256 B; closed loop; then the same ' +
    'through three NATS servers; compared by the CPU time of both nodes; the second shares its core with the load',
  metrics: [
    { key: 'share', title: 'of the NATS rate', unit: '%', better: 'higher' },
    { key: 'perCore', title: 'per core', unit: '/s' },
    { key: 'natsPerCore', title: 'NATS', unit: '/s' },
    { key: 'forwardedPerSecond', title: 'forwarded', unit: '/s' },
    { key: 'natsPerSecond', title: 'by NATS', unit: '/s' },
  ],
  budgets: [{ kind: 'at-least', value: 150 }],
  against: 'etcd',
  contestant: 'three nodes',
  beside: nats,
  async measure(context) {
    const ours = await throughNodes(context)
    const theirs = await throughNats(context)
    const [perCore, natsPerCore] = [perCoreOf(ours), perCoreOf(theirs)]
    const fault = flowFault(pairs, ours) ?? flowFault(pairs, theirs)
    return {
      metrics: {
        ...{ share: (100 * perCore) / natsPerCore, perCore, natsPerCore },
        ...{ forwardedPerSecond: ours.deliveredPerSecond, natsPerSecond: theirs.deliveredPerSecond },
      },
      ...(fault === undefined ? {} : { fault }),
    }
  },
}

function perCoreOf({ deliveredPerSecond, brokerCores, subscriberBrokerCores = 0 }: FlowResult): number {
  return deliveredPerSecond / (brokerCores + subscriberBrokerCores)
}

async function throughNodes(context: RunContext): Promise<FlowResult> {
  const flows: FlowResult[] = []
  const configuration = { routing: { subackBarrier: 'all' } }
  await withTwoNodes(
    context,
    { configuration, secondOn: 'load', hasThird: true },
    async ([first, second]) => {
      flows.push(await flow(context, first, second))
      return { metrics: {} }
    },
  )
  return flows[0] as FlowResult
}

async function throughNats(context: RunContext): Promise<FlowResult> {
  const { cores, signal } = context
  const [own, shared] = [cores?.broker ?? null, cores?.load ?? null]
  return await withNatsCluster([own, shared, shared], signal, servers =>
    flow(context, ...(servers as [RunningBroker, RunningBroker])),
  )
}

async function flow(
  { load, timing, target: { version } }: RunContext,
  { port, pid }: RunningBroker,
  { port: otherPort, pid: otherPid }: RunningBroker,
): Promise<FlowResult> {
  const target = { version, port, pid, subscribers: { port: otherPort, pid: otherPid } }
  return await load.request({ kind: 'flow', spec: pairs, target, timing })
}

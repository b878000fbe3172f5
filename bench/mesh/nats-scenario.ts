import type { FlowResult } from '../load/flow-spec.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { nats, startNatsCluster } from '../peers/nats.ts'
import { flowFault, pairs, runFlow } from '../scenarios/flow-scenario.ts'
import type { Scenario } from '../scenarios/scenario.ts'
import { scoped } from '../scope.ts'
import { startCluster } from './linked-nodes.ts'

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
    const roles = ['broker', 'load', 'load'] as const
    const through = ([first, second]: readonly RunningBroker[]) => runFlow(context, pairs, first!, second)
    const configuration = { routing: { subackBarrier: 'all' } }
    const ours = await scoped(context, scope => startCluster(scope, roles, configuration).then(through))
    const theirs = await startNatsCluster(context, roles).then(through)
    const [perCore, natsPerCore] = [perCoreOf(ours), perCoreOf(theirs)]
    const fault = flowFault(pairs, ours) ?? flowFault(pairs, theirs)
    return {
      metrics: {
        ...{ share: (100 * perCore) / natsPerCore, perCore, natsPerCore },
        ...{ forwardedPerSecond: ours.deliveredPerSecond, natsPerSecond: theirs.deliveredPerSecond },
      },
      fault,
    }
  },
}

function perCoreOf({ deliveredPerSecond, brokerCores, subscriberBrokerCores = 0 }: FlowResult): number {
  return deliveredPerSecond / (brokerCores + subscriberBrokerCores)
}

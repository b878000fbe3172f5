import type { FlowSpec } from '../load/flow-spec.ts'
import type { Measurement, RunContext, Scenario } from '../scenarios/scenario.ts'
import { flowFault, pairs, acknowledgedWindow, runFlow } from '../scenarios/flow-scenario.ts'
import { startCluster } from './linked-nodes.ts'

/** With `subackBarrier: 'all'`, both nodes know a subscription before its SUBACK, so no message is missed at the start. */
const configuration = {
  sessions: { inflightMax: 1000, drainTimeoutMs: 0 },
  routing: { subackBarrier: 'all' },
}

/** Builds a scenario that measures forwarding throughput with 10 publishers in a closed loop. */
function forwardRate(init: Pick<Scenario, 'id' | 'title' | 'budgets'> & { spec: FlowSpec }): Scenario {
  const { spec, ...named } = init
  return {
    ...named,
    group: 'mesh',
    description:
      '10 publishers at one node, each to a subscriber at another; 256 B; closed loop; the second node shares ' +
      'its core with the load; the baseline is the same flow through the first node alone',
    metrics: [
      { key: 'forwardedPerSecond', title: 'forwarded', unit: '/s', better: 'higher' },
      { key: 'perBusyCore', title: 'per core of the busier node', unit: '/s', better: 'higher' },
      { key: 'alonePerSecond', title: 'one node', unit: '/s' },
      { key: 'p50Ms', title: 'p50', unit: 'ms', better: 'lower' },
      { key: 'p99Ms', title: 'p99', unit: 'ms', better: 'lower' },
      { key: 'lost', title: 'lost', unit: '' },
      { key: 'firstNodeCores', title: 'publishers’ node', unit: 'cores' },
      { key: 'secondNodeCores', title: 'subscribers’ node', unit: 'cores' },
      { key: 'loadCores', title: 'load', unit: 'cores' },
    ],
    against: 'etcd',
    contestant: 'two nodes',
    measure: context => measureForwarding(context, spec),
  }
}

async function measureForwarding(context: RunContext, spec: FlowSpec): Promise<Measurement> {
  const [first, second] = await startCluster(context, ['broker', 'load'], configuration)
  const alone = await runFlow(context, spec, first)
  const forwarded = await runFlow(context, spec, first, second)
  const { deliveredPerSecond, latency, brokerCores, subscriberBrokerCores = 0 } = forwarded
  return {
    metrics: {
      forwardedPerSecond: deliveredPerSecond,
      perBusyCore: deliveredPerSecond / Math.max(brokerCores, subscriberBrokerCores),
      alonePerSecond: alone.deliveredPerSecond,
      p50Ms: latency.p50Ms,
      p99Ms: latency.p99Ms,
      lost: forwarded.lost,
      duplicated: forwarded.duplicated,
      loadCores: forwarded.loadCores,
      firstNodeCores: brokerCores,
      secondNodeCores: subscriberBrokerCores,
      brokerCores: brokerCores + subscriberBrokerCores,
    },
    latencyCurve: latency.curve,
    fault: flowFault(spec, alone) ?? flowFault(spec, forwarded),
  }
}

const qos1: FlowSpec = { ...pairs, qos: 1, window: acknowledgedWindow }

/** Scenarios with publishers on one node and subscribers on another. */
export const forwardScenarios: readonly Scenario[] = [
  forwardRate({
    id: 'mesh-forward',
    title: 'Between two nodes, QoS 0',
    spec: pairs,
    budgets: [{ kind: 'at-least', value: 500_000 }],
  }),
  forwardRate({ id: 'mesh-forward-qos1', title: 'Between two nodes, QoS 1', spec: qos1 }),
]

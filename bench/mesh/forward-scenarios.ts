import type { FlowResult, FlowSpec } from '../load/flow-spec.ts'
import type { Measurement, Metric, RunContext, Scenario } from '../scenarios/scenario.ts'
import { flowFault, pairs, acknowledgedWindow, runFlow } from '../scenarios/flow-scenario.ts'
import { startCluster } from './linked-nodes.ts'

const latencyRate = 20_000

/** With `subackBarrier: 'all'`, both nodes know a subscription before its SUBACK, so no message is missed at the start. */
const configuration = {
  sessions: { inflightMax: 1000, drainTimeoutMs: 0 },
  // Fixed-rate publishers have no in-flight limit, so the queues must be large enough to drop nothing if the machine stalls.
  queues: { sessionMessagesMax: 1_000_000, sessionBytesMax: 2 ** 30 },
  routing: { subackBarrier: 'all' },
}

interface ForwardFlows {
  /** Publishers and subscribers at the first node. */
  alone: FlowResult
  /** Publishers at the first node, subscribers at the second. */
  forwarded: FlowResult
}

async function bothFlows(
  spec: FlowSpec,
  context: RunContext,
  secondOn: 'broker' | 'load',
  use: (flows: ForwardFlows) => Measurement,
): Promise<Measurement> {
  const [first, second] = await startCluster(context, ['broker', secondOn], configuration)
  const alone = await runFlow(context, spec, first)
  const forwarded = await runFlow(context, spec, first, second)
  return { ...use({ alone, forwarded }), fault: flowFault(spec, alone) ?? flowFault(spec, forwarded) }
}

const accounts: readonly Metric[] = [
  { key: 'lost', title: 'lost', unit: '' },
  { key: 'firstNodeCores', title: 'publishers’ node', unit: 'cores' },
  { key: 'secondNodeCores', title: 'subscribers’ node', unit: 'cores' },
  { key: 'loadCores', title: 'load', unit: 'cores' },
]

function accountsOf({ lost, duplicated, brokerCores, subscriberBrokerCores = 0, loadCores }: FlowResult) {
  return {
    ...{ lost, duplicated, loadCores },
    firstNodeCores: brokerCores,
    secondNodeCores: subscriberBrokerCores,
    brokerCores: brokerCores + subscriberBrokerCores,
  }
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
      ...accounts,
    ],
    against: 'etcd',
    contestant: 'two nodes',
    measure: async context =>
      await bothFlows(spec, context, 'load', ({ alone, forwarded }) => {
        const { deliveredPerSecond, latency, brokerCores, subscriberBrokerCores = 0 } = forwarded
        return {
          metrics: {
            forwardedPerSecond: deliveredPerSecond,
            perBusyCore: deliveredPerSecond / Math.max(brokerCores, subscriberBrokerCores),
            alonePerSecond: alone.deliveredPerSecond,
            p50Ms: latency.p50Ms,
            p99Ms: latency.p99Ms,
            ...accountsOf(forwarded),
          },
          latencyCurve: latency.curve,
        }
      }),
  }
}

/** Builds a scenario that measures the latency added by a second node at a fixed rate. */
function forwardLatency(init: Pick<Scenario, 'id' | 'title' | 'budgets'> & { spec: FlowSpec }): Scenario {
  const { spec, ...named } = init
  return {
    ...named,
    group: 'mesh',
    description:
      `10 publishers at one node, each to a subscriber at another; 256 B; ${latencyRate} messages/s, timed from ` +
      'when each was due; added is the difference from the same flow through the first node alone; both nodes ' +
      'share a core',
    metrics: [
      { key: 'addedP99', title: 'added p99', unit: 'ms', better: 'lower' },
      { key: 'addedP50', title: 'added median', unit: 'ms', better: 'lower' },
      { key: 'p50Ms', title: 'p50', unit: 'ms' },
      { key: 'p99Ms', title: 'p99', unit: 'ms' },
      { key: 'aloneP50Ms', title: 'one node: p50', unit: 'ms' },
      { key: 'aloneP99Ms', title: 'p99', unit: 'ms' },
      { key: 'deliveredPerSecond', title: 'delivered', unit: '/s' },
      ...accounts,
    ],
    against: 'etcd',
    contestant: 'two nodes',
    tuneFor: 'latency',
    measure: async context =>
      // At a fixed rate the load generator busy-waits and needs a core to itself, so both nodes run on the broker core.
      await bothFlows({ ...spec, ratePerSecond: latencyRate }, context, 'broker', ({ alone, forwarded }) => ({
        metrics: {
          addedP99: Math.max(0, forwarded.latency.p99Ms - alone.latency.p99Ms),
          addedP50: Math.max(0, forwarded.latency.p50Ms - alone.latency.p50Ms),
          p50Ms: forwarded.latency.p50Ms,
          p99Ms: forwarded.latency.p99Ms,
          aloneP50Ms: alone.latency.p50Ms,
          aloneP99Ms: alone.latency.p99Ms,
          deliveredPerSecond: forwarded.deliveredPerSecond,
          ...accountsOf(forwarded),
        },
        latencyCurve: forwarded.latency.curve,
      })),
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
  forwardLatency({
    id: 'mesh-latency',
    title: 'Latency between two nodes, QoS 0',
    spec: pairs,
    budgets: [{ kind: 'at-most', value: 5 }],
  }),
  forwardLatency({ id: 'mesh-latency-qos1', title: 'Latency between two nodes, QoS 1', spec: qos1 }),
]

import type { FlowResult, FlowSpec } from '../load/flow-spec.ts'
import type { WorkResult } from '../load/work.ts'
import { acknowledgedWindow, flowFault, pairs, runFlow } from '../scenarios/flow-scenario.ts'
import { workSpec, lossFault, workQueues, fillAndDrain } from '../scenarios/queue-scenarios.ts'
import type { RunContext, Scenario } from '../scenarios/scenario.ts'
import { scoped } from '../scope.ts'
import { startCluster, untilInSync, type LinkedNodes } from './linked-nodes.ts'

const spec: FlowSpec = { ...pairs, qos: 1, window: acknowledgedWindow, cleanSession: false }

/** Compares the QoS 1 throughput of persistent sessions on one node without and with a replica on a second node. */
export const replicationScenario: Scenario = {
  id: 'mesh-copies',
  title: 'Session replication, QoS 1',
  group: 'mesh',
  description:
    '10 publishers, each to a persistent subscriber at the same node; 256 B, closed loop; with sessions.replicationFactor ' +
    '1, then 2; the replica host shares its core with the load',
  metrics: [
    { key: 'share', title: 'of the unreplicated rate', unit: '%', better: 'higher' },
    { key: 'twoPerSecond', title: 'replicated', unit: '/s' },
    { key: 'onePerSecond', title: 'unreplicated', unit: '/s' },
    { key: 'twoCost', title: 'CPU per message, both nodes', unit: 'ns' },
    { key: 'oneCost', title: 'unreplicated', unit: 'ns' },
  ],
  budgets: [{ kind: 'at-least', value: 60 }],
  against: 'etcd',
  contestant: 'two disks',
  async measure(context) {
    const one = await scoped(context, scope => flow(scope, 1))
    const two = await scoped(context, scope => flow(scope, 2))
    const fault = flowFault(spec, one.result) ?? flowFault(spec, two.result)
    const [onePerSecond, twoPerSecond] = [one.result.deliveredPerSecond, two.result.deliveredPerSecond]
    return {
      metrics: {
        ...{ share: (100 * twoPerSecond) / onePerSecond, twoPerSecond, onePerSecond },
        ...{ twoCost: two.cost, oneCost: one.cost },
      },
      fault,
    }
  },
}

/** Compares the cost of filling and draining a durable queue without and with a replica on a second node. */
export const queueReplicationScenario: Scenario = {
  id: 'queue-copies',
  title: 'Durable queue replication',
  group: 'queues',
  description:
    `${workSpec.publishers} publishers fill one queue at QoS 1, then ${workSpec.consumers} consumers drain it; ` +
    `${workSpec.payloadBytes} B; with sessions.replicationFactor 1, then 2, compared by the CPU time of the queue’s node, ` +
    'because the replica host shares its core with the load, which limits the rates',
  metrics: [
    {
      key: 'appendedShare',
      title: 'of the unreplicated rate per core: appended',
      unit: '%',
      better: 'higher',
    },
    { key: 'doneShare', title: 'completed', unit: '%', better: 'higher' },
    { key: 'appendedPerSecond', title: 'replicated: appended', unit: '/s' },
    { key: 'donePerSecond', title: 'completed', unit: '/s' },
    { key: 'oneAppendedPerSecond', title: 'unreplicated: appended', unit: '/s' },
    { key: 'oneDonePerSecond', title: 'completed', unit: '/s' },
  ],
  budgets: [
    { kind: 'at-least', value: 60 },
    { kind: 'at-least', metric: 'doneShare', value: 60 },
  ],
  against: 'etcd',
  contestant: 'two disks',
  async measure(context) {
    const one = await scoped(context, scope => work(scope, 1))
    const two = await scoped(context, scope => work(scope, 2))
    const lost = one.lost + two.lost
    return {
      metrics: {
        appendedShare: (100 * one.cpuUsPerAppended) / two.cpuUsPerAppended,
        doneShare: (100 * one.cpuUsPerDone) / two.cpuUsPerDone,
        appendedPerSecond: two.appendedPerSecond,
        donePerSecond: two.deliveredPerSecond,
        oneAppendedPerSecond: one.appendedPerSecond,
        oneDonePerSecond: one.deliveredPerSecond,
      },
      fault: lossFault(lost),
    }
  },
}

async function startPair(context: RunContext, copies: number, configuration = {}): Promise<LinkedNodes> {
  const sessions = { inflightMax: 1000, drainTimeoutMs: 0, copies }
  const nodes = await startCluster(context, ['broker', 'load'], { sessions, ...configuration })
  if (copies > 1) await untilInSync(nodes[0].adminUrl)
  return nodes
}

async function work(context: RunContext, copies: number): Promise<WorkResult> {
  const [first] = await startPair(context, copies, { queues: workQueues })
  return fillAndDrain(context, first)
}

/** Runs the flow. `cost` is the CPU time per message of both nodes, in nanoseconds. */
async function flow(context: RunContext, copies: number): Promise<{ result: FlowResult; cost: number }> {
  const [first, second] = await startPair(context, copies)
  const result = await runFlow(context, spec, first, { port: first.port, pid: second.pid })
  const cores = result.brokerCores + (result.subscriberBrokerCores ?? 0)
  return { result, cost: (1e9 * cores) / result.deliveredPerSecond }
}

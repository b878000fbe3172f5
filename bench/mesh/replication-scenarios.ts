import type { FlowResult, FlowSpec } from '../load/flow-spec.ts'
import type { WorkResult } from '../load/work.ts'
import { RunFailure } from '../load-generator.ts'
import { acknowledgedWindow, flowFault, pairs } from '../scenarios/flow-scenario.ts'
import { workSpec } from '../scenarios/queue-scenarios.ts'
import type { RunContext, Scenario } from '../scenarios/scenario.ts'
import { withTwoNodes } from './linked-nodes.ts'

const spec: FlowSpec = { ...pairs, qos: 1, window: acknowledgedWindow, cleanSession: false }
const inSyncWithinMs = 20_000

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
    const one = await flow(context, 1)
    const two = await flow(context, 2)
    const fault = flowFault(spec, one.result) ?? flowFault(spec, two.result)
    const [onePerSecond, twoPerSecond] = [one.result.deliveredPerSecond, two.result.deliveredPerSecond]
    return {
      metrics: {
        ...{ share: (100 * twoPerSecond) / onePerSecond, twoPerSecond, onePerSecond },
        ...{ twoCost: two.cost, oneCost: one.cost },
      },
      ...(fault === undefined ? {} : { fault }),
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
    const one = await work(context, 1)
    const two = await work(context, 2)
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
      ...(lost > 0 ? { fault: `${lost} messages were lost` } : {}),
    }
  },
}

async function work(context: RunContext, copies: number): Promise<WorkResult> {
  const { load, timing, target } = context
  const results: WorkResult[] = []
  const queue = { name: workSpec.queue, filters: ['bench/work'], inflightMax: 100 }
  const configuration = {
    sessions: { inflightMax: 1000, drainTimeoutMs: 0, copies },
    queues: { declared: [queue] },
  }
  await withTwoNodes(context, { configuration, secondOn: 'load' }, async ([first]) => {
    if (copies > 1) await untilInSync(first.adminUrl)
    const at = { version: target.version, port: first.port, pid: first.pid }
    results.push(await load.request({ kind: 'work', spec: workSpec, target: at, timing }))
    return { metrics: {} }
  })
  return results[0] as WorkResult
}

/** Runs the flow. `cost` is the CPU time per message of both nodes, in nanoseconds. */
async function flow(
  context: RunContext,
  copies: number,
): Promise<{ readonly result: FlowResult; readonly cost: number }> {
  const { load, timing, target } = context
  const flows: { result: FlowResult; cost: number }[] = []
  const configuration = { sessions: { inflightMax: 1000, drainTimeoutMs: 0, copies } }
  await withTwoNodes(context, { configuration, secondOn: 'load' }, async ([first, second]) => {
    if (copies > 1) await untilInSync(first.adminUrl)
    const at = { version: target.version, port: first.port, pid: first.pid }
    const subscribers = { port: first.port, pid: second.pid }
    const result = await load.request({ kind: 'flow', spec, target: { ...at, subscribers }, timing })
    const cores = result.brokerCores + (result.subscriberBrokerCores ?? 0)
    flows.push({ result, cost: (1e9 * cores) / result.deliveredPerSecond })
    return { metrics: {} }
  })
  return flows[0] as { result: FlowResult; cost: number }
}

export async function untilInSync(adminUrl: string): Promise<void> {
  const deadline = performance.now() + inSyncWithinMs
  for (;;) {
    const response = await fetch(`${adminUrl}/metrics`, { signal: AbortSignal.timeout(1000) })
    if (/^grapevine_store_copy_in_sync 1$/m.test(await response.text())) return
    if (performance.now() > deadline)
      throw new RunFailure('timed out waiting for the node’s replica to be in sync')
    await new Promise(resolve => setTimeout(resolve, 50))
  }
}

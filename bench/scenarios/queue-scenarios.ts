import { type StartedNode, ownNode, startWithWorkers } from '../peers/grapevine.ts'
import type { StorageSync } from '../peers/broker-peer.ts'
import type { WorkResult } from '../load/work.ts'
import { median } from '../report/statistics.ts'
import { type Scope, scoped } from '../scope.ts'
import type { RunContext, Scenario } from './scenario.ts'

export const workSpec = { queue: 'bench', publishers: 10, consumers: 10, payloadBytes: 256, window: 1000 }

export const workQueues = { declared: [{ name: workSpec.queue, filters: ['bench/work'], inflightMax: 100 }] }

/** Starts a node with the queue that `workSpec` names. */
export function startQueueNode(scope: Scope, sync: StorageSync): Promise<StartedNode> {
  return ownNode(scope, { storage: { sync }, sessions: { inflightMax: 1000 }, queues: workQueues })
}

export function fillAndDrain(
  { load, timing, target }: RunContext,
  { port, pid }: StartedNode,
  spec = workSpec,
): Promise<WorkResult> {
  return load.call('work', spec, { version: target.version, port, pid }, timing)
}

export function lossFault(lost: number): string | undefined {
  return lost > 0 ? `${lost} messages were lost` : undefined
}

function queueScenario(sync: StorageSync, atLeast: number): Scenario {
  return {
    id: `queue-${sync}`,
    title: `A durable queue, storage.sync ${sync}`,
    group: 'queues',
    against: 'own',
    description: `${workSpec.publishers} publishers fill one queue at QoS 1, then ${workSpec.consumers} consumers empty it; ${workSpec.payloadBytes} B`,
    contestant: 'grapevine',
    metrics: [
      { key: 'appendedPerSecond', title: 'appended', unit: '/s', better: 'higher' },
      { key: 'deliveredPerSecond', title: 'completed', unit: '/s', better: 'higher' },
      { key: 'cpuUsPerAppended', title: 'CPU µs per append', unit: '', better: 'lower' },
      { key: 'cpuUsPerDone', title: 'CPU µs per completion', unit: '', better: 'lower' },
      { key: 'appended', title: 'messages', unit: '' },
      { key: 'lost', title: 'lost', unit: '' },
      { key: 'duplicated', title: 'duplicated', unit: '' },
    ],
    budgets: [
      { kind: 'at-least', value: atLeast },
      { kind: 'at-least', metric: 'deliveredPerSecond', value: atLeast },
    ],
    async measure(context) {
      const result = await fillAndDrain(context, await startQueueNode(context, sync))
      return { metrics: { ...result }, fault: lossFault(result.lost) }
    },
  }
}

/** Number of nodes, and of partitions, in the `queue-partitions` scenario. */
const nodes = 3
const spread = { ...workSpec, publishers: 12, consumers: 12 }
/** Number of fresh clusters of each size that are measured, because performance varies between processes. */
const rounds = 3
/** Fill-and-drain passes per cluster. Only the last is measured: each process sees only part of the load, so V8 warms up slowly. */
const passes = 3

/** Compares a partitioned queue's CPU cost with a single node's. The workers of one machine serve as the nodes. */
const partitionsScenario: Scenario = {
  id: 'queue-partitions',
  title: `A durable queue on ${nodes} nodes`,
  group: 'queues',
  against: 'own',
  description:
    `${spread.publishers} publishers fill a queue with ${nodes} partitions at QoS 1, then ${spread.consumers} ` +
    'consumers drain it, all on arbitrary nodes; against one node and one partition; each filled and drained ' +
    `${passes} times, with only the last measured; medians of ${rounds} clusters each, by CPU time of all brokers. ` +
    'At 120 % three nodes carry 2.5 times the work of one',
  contestant: 'grapevine',
  metrics: [
    { key: 'share', title: 'of one node’s CPU time per message', unit: '%', better: 'lower' },
    { key: 'severalUs', title: `CPU µs per message, ${nodes} nodes`, unit: '' },
    { key: 'oneUs', title: 'one node', unit: '' },
    { key: 'lost', title: 'lost', unit: '' },
  ],
  budgets: [{ kind: 'at-most', value: 120 }],
  async measure(context) {
    const costs: Record<'one' | 'several', number[]> = { one: [], several: [] }
    let lost = 0
    for (let round = 0; round < rounds; round++)
      for (const [which, count] of [
        ['one', 1],
        ['several', nodes],
      ] as const) {
        const result = await workOn(context, count)
        costs[which].push(result.cpuUsPerAppended + result.cpuUsPerDone)
        lost += result.lost
      }
    const [oneUs, severalUs] = [costs.one, costs.several].map(values => median(values)) as [number, number]
    return { metrics: { share: (100 * severalUs) / oneUs, severalUs, oneUs, lost }, fault: lossFault(lost) }
  },
}

function workOn(context: RunContext, count: number): Promise<WorkResult> {
  return scoped(context, async scope => {
    const node = await startWithWorkers(scope, count)
    await makeQueue(node.adminUrl, count)
    for (let pass = 1; pass < passes; pass++) await fillAndDrain(scope, node, spread)
    return fillAndDrain(scope, node, spread)
  })
}

/** Creates the queue. Call it once all nodes are up, so that each gets a partition. */
async function makeQueue(adminUrl: string, partitions: number): Promise<void> {
  const response = await fetch(`${adminUrl}/api/v1/queues/${spread.queue}`, {
    method: 'PUT',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ filters: ['bench/work'], inflightMax: 100, partitions }),
  })
  if (!response.ok) throw new Error(`failed to create the queue: ${await response.text()}`)
}

export const queueScenarios: readonly Scenario[] = [
  queueScenario('batch', 50_000),
  queueScenario('always', 5000),
  partitionsScenario,
]

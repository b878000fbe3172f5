import type { FlowSpec } from '../load/flow-spec.ts'
import { startWithWorkers } from '../peers/grapevine.ts'
import { medians } from '../report/statistics.ts'
import { acknowledgedWindow, pairs } from './flow-scenario.ts'
import { rounds, compareNodes } from './interleaved.ts'
import type { Scenario } from './scenario.ts'

const workers = 2

interface WorkersFlow {
  readonly id: string
  readonly title: string
  readonly spec: FlowSpec
  /** True if each pair's publisher and subscriber are on the same worker. */
  readonly isLocal: boolean
  readonly atMost: number
}

/** Builds a scenario that compares the same flow through a node without and with workers, all on the broker core. */
function workersFlow({ id, title, spec, isLocal, atMost }: WorkersFlow): Scenario {
  const where = isLocal ? 'on the same worker' : 'on arbitrary workers'
  return {
    id,
    title,
    group: 'workers',
    against: 'own',
    contestant: `${workers} workers`,
    description:
      `10 publishers, each to a subscriber of its own, ${where}; QoS ${spec.qos}, 256 B, closed loop; a node with ` +
      `${workers} workers against one with a single process; medians of ${rounds} nodes each, interleaved, by CPU ` +
      'time of all their processes',
    metrics: [
      { key: 'share', title: 'of one process’s CPU time', unit: '%', better: 'lower' },
      { key: 'several', title: `per message, ${workers} workers`, unit: 'ns' },
      { key: 'one', title: 'one process', unit: 'ns' },
    ],
    budgets: [{ kind: 'at-most', value: atMost }],
    async measure(context) {
      const difference = { processes: workers, ...(isLocal && { workers }) }
      const turns = await compareNodes(context, spec, difference, async scope => [
        await startWithWorkers(scope, 1),
        await startWithWorkers(scope, workers),
      ])
      const fault = turns.find(turn => turn.fault !== undefined)?.fault
      const costs = turns.map(({ first, second }) => {
        return { share: (100 * second) / first, several: second, one: first }
      })
      return { metrics: medians(costs), fault }
    },
  }
}

const acknowledged: FlowSpec = { ...pairs, qos: 1, window: acknowledgedWindow }

export const workerScenarios: readonly Scenario[] = [
  workersFlow({
    id: 'workers-local',
    title: 'Workers, each pair on one worker',
    spec: pairs,
    isLocal: true,
    atMost: 115,
  }),
  workersFlow({
    id: 'workers-mixed',
    title: 'Workers, half the pairs across workers',
    spec: pairs,
    isLocal: false,
    atMost: 140,
  }),
  workersFlow({
    id: 'workers-mixed-qos1',
    title: 'Workers, half the pairs across workers, QoS 1',
    spec: acknowledged,
    isLocal: false,
    atMost: 140,
  }),
]

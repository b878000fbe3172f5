import type { WorkResult } from '../load/work.ts'
import { workSpec, lossFault, workQueues, fillAndDrain } from '../scenarios/queue-scenarios.ts'
import type { RunContext, Scenario } from '../scenarios/scenario.ts'
import { scoped } from '../scope.ts'
import { startCluster, untilInSync } from './linked-nodes.ts'

/** Compares the cost of filling and draining a durable queue without and with a replica on a second node. */
export const queueReplicationScenario: Scenario = {
  id: 'queue-replication',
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

async function work(context: RunContext, replicationFactor: number): Promise<WorkResult> {
  const sessions = { inflightMax: 1000, drainTimeoutMs: 0, replicationFactor }
  const [first] = await startCluster(context, ['broker', 'load'], { sessions, queues: workQueues })
  if (replicationFactor > 1) await untilInSync(first.adminUrl)
  return fillAndDrain(context, first)
}

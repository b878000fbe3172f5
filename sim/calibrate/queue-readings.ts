import { startLoad } from '../../bench/load-generator.ts'
import type { WorkResult } from '../../bench/load/work.ts'
import { startQueueNode, workSpec } from '../../bench/scenarios/queue-scenarios.ts'
import { type Scope, scoped } from '../../bench/scope.ts'
import { repeated, type Lab } from './lab.ts'
import type { Reading } from './reading.ts'

/** Measures the cost of a durable queue message on the queue's node. */
export async function readQueues(lab: Lab): Promise<Reading[]> {
  const runs = await repeated(lab, async round => {
    lab.progress(`durable queues, run ${round + 1} of ${lab.repetitions}`)
    return await scoped(lab, fillAndEmpty)
  })
  const { publishers, consumers, payloadBytes } = workSpec
  return [
    {
      name: 'queue.cpuUsPerAppended',
      runs: runs.map(({ cpuUsPerAppended }) => cpuUsPerAppended),
      how: `${publishers} publishers, ${payloadBytes} B at QoS 1, windows full, storage.sync batch`,
    },
    {
      name: 'queue.cpuUsPerDone',
      runs: runs.map(({ cpuUsPerDone }) => cpuUsPerDone),
      how: `the same messages, read back from disk, by ${consumers} consumers`,
    },
  ]
}

async function fillAndEmpty(lab: Lab & Scope): Promise<WorkResult> {
  const load = startLoad(lab)
  const node = await startQueueNode(lab, 'batch')
  const target = { version: 5, port: node.port, pid: node.pid } as const
  const timing = { warmupMs: 0, measureMs: lab.windowMs }
  // Warm up, so that cold code is not measured.
  await load.call('work', workSpec, target, timing)
  return await load.call('work', workSpec, target, timing)
}

import { join } from 'node:path'
import { startHelper } from '../helper-process.ts'
import { anonymousKiB, cpuSecondsOf, mainThreadSecondsOf } from '../load/cpu-meter.ts'
import { startMember } from '../mesh/linked-nodes.ts'
import { pin, pinMainThread } from '../pinned-process.ts'
import { withFlags, type Measurement, type RunContext } from '../scenarios/scenario.ts'
import { siblingScript } from '../sibling-script.ts'
import { ensure, readMetric } from './clients.ts'
import { indexConfiguration, STORM_UPDATES_PER_SECOND } from './index-load.ts'
import type { IndexLoadApi } from './index-load-process.ts'

const FILL_STEP = 100_000
const SAMPLE_MS_MAX = 10_000

const defaults = { topics: 2_000_000, rate: Math.round(STORM_UPDATES_PER_SECOND / 2) }

export const workerIndexScenario = withFlags(defaults, ({ topics, rate }) => ({
  id: 'worker-index',
  group: 'worker-roles',
  title: 'A dedicated first worker in a storm of ten million clients',
  description:
    `a node on a core of its own stores updates of ${topics} retained topics, and answers the lookups of returning clients, as fast as it can; ` +
    `then it gets ${rate} updates per second, and only its main thread stays on that core; a storm of ten minutes has ${STORM_UPDATES_PER_SECOND}`,
  metrics: [
    { key: 'highestPerSecond', title: 'highest rate', unit: '/s', better: 'higher' },
    { key: 'highestMainThreadCores', title: 'its main thread', unit: 'cores' },
    { key: 'updatesPerSecond', title: 'fixed rate', unit: '/s' },
    { key: 'cores', title: 'its CPU', unit: 'cores', better: 'lower' },
    { key: 'mainThreadCores', title: 'its main thread', unit: 'cores', better: 'lower' },
    { key: 'memoryMib', title: 'memory', unit: 'MiB' },
  ],
  against: 'etcd',
  contestant: 'the first worker',
  measure: context => measure(context, topics, rate),
}))

async function measure(context: RunContext, topics: number, rate: number): Promise<Measurement> {
  const { broker: etcd, cores, directory, progress, timing } = context
  // The process starts unpinned, so that it chooses the V8 flags of a machine with several cores.
  const { pid, adminUrl } = await startMember(context, 0, indexConfiguration(topics), {})
  if (cores !== null) {
    pin(pid, cores.broker)
    pin(etcd.pid, cores.load)
  }
  const script = siblingScript(import.meta.url, './index-load-process')
  const args = [join(directory, 'load'), `http://127.0.0.1:${etcd.port}`, topics]
  const load = startHelper<IndexLoadApi>(context, 'load', script, args)
  for (let filled = 0; filled < topics; filled += FILL_STEP) {
    progress(`published ${filled} of ${topics} retained topics`)
    await load.call('fill', Math.min(topics, filled + FILL_STEP))
  }

  const storm = async (title: string, perSecond: number | null, durationMs: number) => {
    const before = { ms: performance.now(), cpu: cpuSecondsOf(pid), mainThread: mainThreadSecondsOf(pid) }
    let updates = 0
    for (let leftMs = durationMs; leftMs > 0; leftMs -= SAMPLE_MS_MAX) {
      progress(`${title}: ${leftMs / 1000} s left, ${updates} updates so far`)
      updates += await load.call('storm', perSecond, Math.min(leftMs, SAMPLE_MS_MAX))
    }
    const seconds = (performance.now() - before.ms) / 1000
    return {
      updatesPerSecond: updates / seconds,
      cores: (cpuSecondsOf(pid) - before.cpu) / seconds,
      mainThreadCores: (mainThreadSecondsOf(pid) - before.mainThread) / seconds,
    }
  }
  await storm('warming up', rate, timing.measureMs / 2)
  const highest = await storm('highest rate', null, timing.measureMs)
  if (cores !== null) {
    pin(pid, cores.load)
    pinMainThread(pid, cores.broker)
  }
  const fixed = await storm('fixed rate', rate, timing.measureMs)

  const stored = await readMetric(adminUrl, 'grapevine_retained_messages')
  // The count includes the node's statistics.
  ensure(stored >= topics, `the first worker has ${stored} of ${topics} retained messages`)
  return {
    metrics: {
      ...fixed,
      highestPerSecond: highest.updatesPerSecond,
      highestMainThreadCores: highest.mainThreadCores,
      memoryMib: anonymousKiB(pid) / 1024,
    },
  }
}

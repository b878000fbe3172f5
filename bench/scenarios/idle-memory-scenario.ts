import { setTimeout as sleep } from 'node:timers/promises'
import { rssKiB } from '../load/cpu-meter.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { startWithWorkers } from '../peers/grapevine.ts'
import type { Scenario } from './scenario.ts'

const clients = 15_000
/** Warm-up clients connect and leave first, so that one-off code and pools are not charged to the measured clients. */
const warmupClients = 200

/** Memory counts as stable when it changes by less than this between two samples. The first few samples never count. */
const stableDeltaKiB = 256
const sampleIntervalMs = 400
const samplesMax = 25

/** Time by which a node has released the memory that it needed only at startup. */
const startupSettleMs = 15_000

const metrics: Scenario['metrics'] = [
  { key: 'kibPerClient', title: 'per client', unit: 'KiB', better: 'lower' },
  { key: 'rssBeforeMib', title: 'RSS before', unit: 'MiB' },
  { key: 'rssAfterMib', title: 'RSS with clients', unit: 'MiB' },
]

/** Scenarios that measure the RSS per idle client with one subscription, and the RSS of a node without clients. */
export const idleMemoryScenarios: readonly Scenario[] = [
  idleMemory('idle-memory', 'Memory of idle clients', true, [{ kind: 'at-most', value: 3 }]),
  idleMemory('idle-memory-persistent', 'Memory of idle clients, persistent sessions', false),
  {
    id: 'empty-memory',
    title: 'Memory of a node without clients',
    description: `a fresh node, ${startupSettleMs / 1000} s after its start, including the Node executable, which processes share`,
    metrics: [{ key: 'rssMib', title: 'RSS', unit: 'MiB', better: 'lower' }],
    budgets: [{ kind: 'at-most', value: 100 }],
    against: 'own',
    contestant: 'a node',
    async measure(context) {
      const { pid } = await startWithWorkers(context, 1)
      await sleep(startupSettleMs)
      return { metrics: { rssMib: rssKiB(pid) / 1024 } }
    },
  },
]

function idleMemory(
  id: string,
  title: string,
  cleanSession: boolean,
  budgets: Scenario['budgets'] = [],
): Scenario {
  const sessions = cleanSession ? 'clean' : 'persistent'
  return {
    id,
    title,
    description: `${clients} idle clients with ${sessions} sessions and one subscription each; compared with bare sockets`,
    metrics,
    budgets,
    against: 'both',
    openFiles: clients + 200,
    async measure({ broker, load, target }) {
      const warmup = { clients: warmupClients, crowd: 'warm-up', cleanSession }
      await load.call('idle-open', warmup, target)
      await load.call('idle-close')
      const before = await stableRss(broker)
      await load.call('idle-open', { clients, crowd: 'idle', cleanSession }, target)
      const after = await stableRss(broker)
      await load.call('idle-close')
      return {
        metrics: {
          kibPerClient: (after - before) / clients,
          rssBeforeMib: before / 1024,
          rssAfterMib: after / 1024,
        },
      }
    },
  }
}

/** Samples the RSS in KiB, requesting garbage collection, until it is stable or `samplesMax` is reached. */
export async function stableRss(broker: Pick<RunningBroker, 'pid' | 'collectGarbage'>): Promise<number> {
  let last = Number.POSITIVE_INFINITY
  for (let look = 0; look < samplesMax; look++) {
    broker.collectGarbage()
    await sleep(sampleIntervalMs)
    const now = rssKiB(broker.pid)
    if (look >= 3 && Math.abs(now - last) < stableDeltaKiB) return now
    last = now
  }
  return last
}

import { setTimeout as sleep } from 'node:timers/promises'
import { connectMany } from '../../bench/load/connect-many.ts'
import { cpuSecondsOf } from '../../bench/load/cpu-meter.ts'
import type { LinkedNodes } from '../../bench/mesh/linked-nodes.ts'
import { median } from '../../bench/report/statistics.ts'
import type { Constants } from '../constants/constants.ts'
import { clientsOf, subscribeOnce } from './session-readings.ts'
import type { Comparison, Tolerance } from './comparison.ts'
import { repeated, type Lab } from './lab.ts'
import { withPair } from './node-pair.ts'
import type { Reading } from './reading.ts'
import { settledRss } from './settled-rss.ts'

/**
 * Clients added after the warm-up to the first node, which yields the per-client constants, and to the second, which is compared with the
 * model. Not scaled by `Lab.size`, because the heap grows in large steps.
 */
const CLIENTS = [8000, 6000] as const
/** Clients connected to each node before measuring. */
const WARM_UP_CLIENTS = 2500
const IDLE_MS = 10_000
const MEMORY: Tolerance = { better: 0.25, worse: 0.6 }

/** The idle-client measurements, one entry per repetition. */
export type IdleClients = readonly {
  readonly cpuUsIdlePerSecond: number
  readonly cpuUsPerClientSecond: number
  readonly cpuUsPerConnect: number
  /** Memory growth of each node, in bytes. */
  readonly grown: readonly [number, number]
}[]

/** Measures CPU and memory use while connecting clients to both nodes of a cluster. Each client subscribes once and then stays idle. */
export async function idleClients(lab: Lab): Promise<IdleClients> {
  return await repeated(lab, async round => {
    lab.progress(`connects and memory of clients, run ${round + 1} of ${lab.repetitions}`)
    return await withPair(lab, 'local', async ({ nodes }) => {
      const connect = async (at: 0 | 1, crowd: string, count: number) =>
        await connectMany(
          count,
          clientsOf(nodes[at], { cleanSession: true })(`${crowd}-${at}`),
          subscribeOnce(`${crowd}-${at}`),
        )
      // These clients use up the heap left free at startup. They stay connected, so that the measured clients cannot reuse their memory.
      const early = [
        ...(await connect(0, 'early', WARM_UP_CLIENTS)),
        ...(await connect(1, 'early', WARM_UP_CLIENTS)),
      ]
      const before = await settledRss(nodes)
      const cpuUsIdlePerSecond = await idleCost(nodes)
      const cpuSeconds = cpuSecondsOf(nodes[0].pid)
      const first = await connect(0, 'idle', CLIENTS[0])
      const cpuUsPerConnect = (1e6 * (cpuSecondsOf(nodes[0].pid) - cpuSeconds)) / CLIENTS[0]
      const second = await connect(1, 'idle', CLIENTS[1])
      const after = await settledRss(nodes)
      const cpuUsPerClientSecond =
        (2 * ((await idleCost(nodes)) - cpuUsIdlePerSecond)) / (CLIENTS[0] + CLIENTS[1])
      await Promise.all([...early, ...first, ...second].map(connection => connection.close()))
      const grown = (node: 0 | 1): number => (after[node] ?? NaN) - (before[node] ?? NaN)
      return {
        cpuUsIdlePerSecond,
        cpuUsPerClientSecond,
        cpuUsPerConnect,
        grown: [grown(0), grown(1)] as const,
      }
    })
  })
}

/** Returns the CPU µs per second that one idle node uses. */
async function idleCost(nodes: LinkedNodes): Promise<number> {
  const cpuSeconds = (): number => nodes.reduce((sum, { pid }) => sum + cpuSecondsOf(pid), 0)
  const [startMs, before] = [performance.now(), cpuSeconds()]
  await sleep(IDLE_MS)
  return (1e9 * (cpuSeconds() - before)) / (performance.now() - startMs) / nodes.length
}

export function readIdleClients(runs: IdleClients): Reading[] {
  return [
    {
      name: 'node.cpuUsIdlePerSecond',
      runs: runs.map(({ cpuUsIdlePerSecond }) => cpuUsIdlePerSecond),
      how: `mean of two idle nodes over ${IDLE_MS / 1000} s`,
    },
    {
      name: 'node.cpuUsPerClientSecond',
      runs: runs.map(({ cpuUsPerClientSecond }) => cpuUsPerClientSecond),
      how: `the same nodes with ${CLIENTS[0] + CLIENTS[1]} more clients`,
    },
    {
      name: 'node.cpuUsPerConnect',
      runs: runs.map(({ cpuUsPerConnect }) => cpuUsPerConnect),
      how: `${CLIENTS[0]} clients after ${WARM_UP_CLIENTS} others, through etcd`,
    },
    {
      name: 'node.bytesPerIdleClient',
      runs: runs.map(({ grown }) => grown[0] / CLIENTS[0]),
      how: `growth of a process with ${WARM_UP_CLIENTS} clients after ${CLIENTS[0]} more, once garbage is collected and released`,
    },
  ]
}

/** Compares the predicted memory growth with that of the second node, which has a different client count. */
export function compareMemory(constants: Constants, runs: IdleClients): Comparison[] {
  return [
    {
      subject: 'memory',
      unit: 'MiB',
      tolerance: MEMORY,
      what: `${CLIENTS[1]} connected clients with one subscription: growth of the process`,
      model: (CLIENTS[1] * constants.values['node.bytesPerIdleClient'].value) / 2 ** 20,
      real: median(runs.map(({ grown }) => grown[1])) / 2 ** 20,
    },
  ]
}

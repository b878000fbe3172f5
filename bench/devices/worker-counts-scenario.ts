import { setTimeout as sleep } from 'node:timers/promises'
import { openFilesMax } from '../../src/listeners/open-files.ts'
import { type LoadGenerator, startLoad } from '../load-generator.ts'
import { cpuSecondsDuring, processCpuSecondsOf, proportionalKiB } from '../load/cpu-meter.ts'
import { grapevine, ownNode } from '../peers/grapevine.ts'
import { sum } from '../report/statistics.ts'
import { ensure } from '../scale/clients.ts'
import { type Measurement, type RunContext, withFlags } from '../scenarios/scenario.ts'
import type { Traffic } from './device-spec.ts'
import { CONCURRENT_NEIGHBOUR_CONNECTS, NEIGHBOUR_PAYLOAD_BYTES } from './neighbour.ts'

const WORKER_COUNTS = [1, 2, 8]
/** More devices are divided among several load processes, because each process has a limit on open files. */
const DEVICES_PER_LOAD_MAX = 16_000
/** File descriptors that a process needs besides those of the devices. */
const SPARE_FILES = 1000
const MESSAGE_INTERVAL_SECONDS = 60
const SETTLE_MS_MAX = 15_000

/** The devices of one load process. */
interface Share {
  load: LoadGenerator
  firstDevice: number
  devices: number
  traffic: Traffic
}

export const workerCountsScenario = withFlags({ devices: DEVICES_PER_LOAD_MAX }, ({ devices }) => ({
  id: 'workers-devices',
  title: 'Costs of devices by the number of workers',
  group: 'workers',
  description:
    `${devices} devices, each with a persistent session, a will and ten subscriptions, four of them with wildcards; ` +
    `${CONCURRENT_NEIGHBOUR_CONNECTS} connect at a time, and then each sends its neighbour ${NEIGHBOUR_PAYLOAD_BYTES} B at QoS 1 ` +
    'once per minute; the node has default settings and is not pinned',
  metrics: [
    { key: 'connectUs', title: 'CPU per connect', unit: 'µs', better: 'lower' },
    { key: 'primaryConnectUs', title: 'in the primary', unit: 'µs', better: 'lower' },
    { key: 'messageUs', title: 'CPU per message', unit: 'µs', better: 'lower' },
    { key: 'memoryMib', title: 'PSS', unit: 'MiB', better: 'lower' },
    { key: 'emptyMib', title: 'without devices', unit: 'MiB', better: 'lower' },
    { key: 'messages', title: 'messages', unit: '' },
  ],
  against: 'brokers',
  startsBrokers: [grapevine.name],
  variants: WORKER_COUNTS.map(workers => ({
    label: workers === 1 ? '1 worker' : `${workers} workers`,
    settings: { workers },
    missing: () =>
      devices / workers + SPARE_FILES > openFilesMax()
        ? `a worker may open only ${openFilesMax()} files (ulimit -n)`
        : undefined,
  })),
  openFiles: Math.min(devices, DEVICES_PER_LOAD_MAX) + SPARE_FILES,
  measure: context => measure(context, devices),
}))

async function measure(context: RunContext, devices: number): Promise<Measurement> {
  const { variant, timing, progress, signal } = context
  const node = await ownNode(context, {}, { ...variant, on: 'unpinned' })
  const target = { version: context.target.version, port: node.port, pid: node.pid }
  const shares = divide(context, devices)
  const settleMs = Math.min(5 * timing.measureMs, SETTLE_MS_MAX)
  const settle = () => sleep(settleMs, undefined, { signal })
  await settle()
  const emptyMib = proportionalKiB(node.pid) / 1024

  const primaryBefore = processCpuSecondsOf(node.pid)
  const connectSeconds = await cpuSecondsDuring([node], async () => {
    for (const { load, traffic, ...share } of shares) {
      progress(`connecting ${share.devices} devices`)
      await load.call(
        'neighbours-open',
        { shape: 'neighbours', topicsPerDevice: 1, ...share, ...traffic },
        target,
      )
    }
    // Includes the work that a node defers until after SUBACK.
    await settle()
  })
  const primarySeconds = processCpuSecondsOf(node.pid) - primaryBefore

  progress('publishing')
  await publish(shares, settleMs) // warm-up
  let messages = 0
  const messageSeconds = await cpuSecondsDuring([node], async () => {
    messages = await publish(shares, timing.measureMs)
  })
  return {
    metrics: {
      connectUs: (1e6 * connectSeconds) / devices,
      primaryConnectUs: (1e6 * primarySeconds) / devices,
      messageUs: (1e6 * messageSeconds) / messages,
      memoryMib: proportionalKiB(node.pid) / 1024,
      emptyMib,
      messages,
    },
  }
}

/** Divides the devices evenly among as many load processes as they need. */
function divide(context: RunContext, total: number): Share[] {
  const count = Math.ceil(total / DEVICES_PER_LOAD_MAX)
  const firstOf = (index: number) => Math.floor((index * total) / count)
  return Array.from({ length: count }, (_, index) => {
    const devices = firstOf(index + 1) - firstOf(index)
    return {
      load: index === 0 ? context.load : startLoad(context),
      firstDevice: firstOf(index),
      devices,
      traffic: { qos: 1, ratePerSecond: devices / MESSAGE_INTERVAL_SECONDS },
    }
  })
}

/** Returns the number of messages sent. Fails the run unless all of them arrive. */
async function publish(shares: readonly Share[], measureMs: number): Promise<number> {
  const turns = await Promise.all(
    shares.map(({ load, traffic }) => load.call('devices-rate', traffic, { warmupMs: 0, measureMs })),
  )
  const lost = sum(turns.map(turn => turn.lost))
  ensure(lost === 0, `${lost} deliveries at QoS 1 were lost`)
  return sum(turns.map(turn => turn.sent))
}

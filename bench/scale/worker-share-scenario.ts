import type { DeviceSpec } from '../devices/device-spec.ts'
import { rateMeasurement } from '../devices/measure-devices.ts'
import { runMload } from '../devices/mload.ts'
import { forEachConcurrently } from '../load/connect-many.ts'
import { anonymousKiB } from '../load/cpu-meter.ts'
import { startSettledCluster } from '../mesh/linked-nodes.ts'
import { pin } from '../pinned-process.ts'
import { withFlags } from '../scenarios/scenario.ts'
import { visit } from './clients.ts'

const defaults = { nodes: 4, sessions: 125_000, devices: 4200, mload: undefined }
const ackDelayMs = 50
const warmupMs = 25_000

export const workerShareScenario = withFlags(defaults, ({ nodes, sessions, devices, mload }) => ({
  id: 'worker-share',
  title: 'One worker’s share of ten million clients',
  description:
    `one of ${nodes} nodes, with ${sessions} offline sessions and a core of its own, exchanges ${devices / 2} QoS 1 messages per second in ` +
    `each direction with the others; ${devices} persistent subscribers acknowledge after ${ackDelayMs} ms`,
  metrics: [
    { key: 'brokerCores', title: 'CPU', unit: 'cores', better: 'lower' },
    { key: 'deliveredPerSecond', title: 'delivered', unit: '/s' },
    { key: 'p99Ms', title: 'p99', unit: 'ms', better: 'lower' },
    { key: 'memoryMib', title: 'memory', unit: 'MiB' },
  ],
  against: 'etcd',
  contestant: 'the node',
  openFiles: 2 * devices + 500,
  async measure(context) {
    const { broker: etcd, cores, load, progress } = context
    const [{ port, pid }, ...peers] = await startSettledCluster(context, nodes)
    const createSession = (device: number) => {
      if (device % 5000 === 0) progress(`created ${device} of ${sessions} sessions`)
      return visit({ port }, device)
    }
    await forEachConcurrently(sessions, createSession, 500)
    if (cores !== null) {
      pin(pid, cores.broker)
      for (const other of [etcd, ...peers]) pin(other.pid, cores.load)
    }
    progress(`warming up for ${warmupMs / 1000} s, then measuring`)
    const routes = peers.flatMap(peer => [
      { pub: peer.port, sub: port },
      { pub: port, sub: peer.port },
    ])
    const spec: DeviceSpec = {
      shape: 'pairs',
      devices,
      qos: 1,
      topicsPerDevice: 1,
      ratePerSecond: devices,
      reconnectsPerSecond: 0,
      ackDelayMs,
    }
    const target = { ...context.target, port, pid, routes }
    const timing = { ...context.timing, warmupMs }
    const result =
      mload === undefined
        ? await load.call('devices-open', spec, target).then(() => load.call('devices-rate', spec, timing))
        : await runMload(context, mload, spec, target, timing)
    return rateMeasurement(spec, result, { memoryMib: anonymousKiB(pid) / 1024 })
  },
}))

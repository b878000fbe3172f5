import { setTimeout as sleep } from 'node:timers/promises'
import { cpuSecondsDuring } from '../load/cpu-meter.ts'
import { startSettledCluster } from '../mesh/linked-nodes.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { peerClusters, type PeerId } from '../peers/peer-clusters.ts'
import { type Measurement, type RunContext, type Scenario, withFlags } from '../scenarios/scenario.ts'
import { scoped } from '../scope.ts'
import { deviceMetrics } from './device-scenarios.ts'
import type { DeviceSpec } from './device-spec.ts'
import { measureDevices } from './measure-devices.ts'

const guarantees = {
  qos0: { title: 'QoS 0', qos: 0 },
  qos1: { title: 'QoS 1, clean sessions', qos: 1 },
  durable: { title: 'QoS 1, persistent sessions', qos: 1, reconnectsPerSecond: 0 },
  qos2: { title: 'QoS 2, persistent sessions', qos: 2, reconnectsPerSecond: 0 },
} as const

const idleMsMax = 10_000

interface Workload {
  nodes: number
  spec: DeviceSpec
  mload: string | undefined
}

function clusterScenario(
  guarantee: keyof typeof guarantees,
  peer?: PeerId,
  size = { devices: 999, rate: 3000 },
): Scenario {
  const { title, ...delivery } = guarantees[guarantee]
  return withFlags({ nodes: 3, ...size, mload: undefined }, ({ nodes, devices, rate, mload }) => {
    const spec: DeviceSpec = { shape: 'pairs', devices, topicsPerDevice: 1, ratePerSecond: rate, ...delivery }
    const workload = { nodes, spec, mload }
    const own: Scenario = {
      id: `cluster-${guarantee}`,
      title: `Devices across nodes, ${title}`,
      group: 'cluster',
      description:
        `${devices} devices, each to a subscriber of its own on another of ${nodes} nodes; 256 B; ${rate} per second, ` +
        'then saturation; the nodes are not pinned',
      metrics: [...deviceMetrics, { key: 'idleCores', title: 'idle', unit: 'cores' }],
      against: 'etcd',
      contestant: `${nodes === 3 ? 'three' : nodes} nodes`,
      openFiles: 2 * devices + 500,
      measure: async context =>
        drive(context, workload, await startSettledCluster(context, nodes), context.broker),
    }
    return peer === undefined ? own : compared(own, peer, workload)
  })
}

/** Runs the workload on Grapevine and then on a cluster of the peer. */
function compared(own: Scenario, peer: PeerId, workload: Workload): Scenario {
  const { name, start, requirement } = peerClusters[peer]
  const columns = [
    [{ key: 'saturatedPerSecond', title: 'saturated', unit: '/s' }, `${peer}PerSecond`],
    [{ key: 'perBrokerCore', title: 'per core at the fixed rate', unit: '/s' }, `${peer}PerCore`],
    [{ key: 'p99Ms', title: 'p99', unit: 'ms' }, `${peer}P99Ms`],
    [{ key: 'idleCores', title: 'idle', unit: 'cores' }, `${peer}IdleCores`],
  ] as const
  return {
    ...own,
    ...requirement,
    id: `${own.id}-${peer}`,
    title: `${own.title}, compared with ${name}`,
    metrics: [
      { key: 'share', title: `of the ${name} rate`, unit: '%', better: 'higher' },
      ...columns.flatMap(([metric, key]) => [metric, { ...metric, key, title: name }]),
    ],
    async measure(context) {
      const ours = await scoped(context, scope => own.measure(scope))
      context.progress(`starting ${name}`)
      const theirs = await drive(context, workload, await start(context, workload.nodes))
      const { metrics } = ours
      for (const [{ key }, peerKey] of columns) metrics[peerKey] = theirs.metrics[key] ?? NaN
      metrics['share'] = (100 * (metrics['saturatedPerSecond'] ?? NaN)) / (metrics[`${peer}PerSecond`] ?? NaN)
      return { ...(theirs.fault !== undefined && { fault: `${name}: ${theirs.fault}` }), ...ours }
    },
  }
}

/** Sends messages between every pair of brokers, and then measures them without clients. The CPU time includes that of `etcd`. */
async function drive(
  context: RunContext,
  { spec, mload }: Workload,
  brokers: readonly RunningBroker[],
  etcd?: RunningBroker,
): Promise<Measurement> {
  const ports = brokers.map(({ port }) => port)
  const routes = ports
    .slice(1)
    .flatMap((_, gap) => ports.map((sub, i) => ({ sub, pub: ports[(i + 1 + gap) % ports.length]! })))
  const nodes = brokers.concat(etcd ?? []).map(({ port, pid }) => ({ port, pid }))
  // Like the nodes, mload is not pinned.
  const result = await measureDevices(
    { ...context, cores: null },
    spec,
    { ...context.target, nodes, routes },
    mload,
  )
  const idleMs = Math.min(2 * context.timing.measureMs, idleMsMax)
  const pause = (ms: number) => sleep(ms, undefined, { signal: context.signal })
  await pause(idleMs / 2)
  result.metrics['idleCores'] = (1000 * (await cpuSecondsDuring(nodes, () => pause(idleMs)))) / idleMs
  return result
}

/** Device traffic in which every message crosses nodes. */
export const clusterScenarios: readonly Scenario[] = [
  clusterScenario('qos0'),
  clusterScenario('qos1'),
  clusterScenario('durable'),
  clusterScenario('qos2'),
  clusterScenario('qos0', 'nats'),
  // On two cores, NATS cannot sustain the larger durable workload.
  clusterScenario('durable', 'nats', { devices: 99, rate: 300 }),
  clusterScenario('qos0', 'rabbitmq'),
  clusterScenario('durable', 'rabbitmq'),
  clusterScenario('qos0', 'rmqtt'),
  clusterScenario('durable', 'rmqtt'),
]

import { untilInSync, startCluster } from '../mesh/linked-nodes.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { nats, startNatsCluster } from '../peers/nats.ts'
import type { Measurement, RunContext, Scenario } from '../scenarios/scenario.ts'
import { scoped } from '../scope.ts'
import { deviceMeasurement, deviceMetrics, deviceWarmupMs } from './device-scenarios.ts'
import type { DeviceSpec } from './device-spec.ts'

const roles = ['unpinned', 'unpinned', 'unpinned'] as const
const base: DeviceSpec = { shape: 'pairs', devices: 999, qos: 0, topicsPerDevice: 1, ratePerSecond: 3000 }
const durable: DeviceSpec = { ...base, qos: 1, reconnectsPerSecond: 0 }

function clusterScenario(id: string, guarantee: string, spec: DeviceSpec): Scenario {
  return {
    id: `cluster-${id}`,
    title: `Devices across three nodes, ${guarantee}`,
    group: 'cluster',
    description:
      `${spec.devices} devices, each to a subscriber of its own on another node; 256 B; ${spec.ratePerSecond} per second, ` +
      'then saturation; the nodes are not pinned',
    metrics: deviceMetrics,
    against: 'etcd',
    contestant: 'three nodes',
    openFiles: 2 * spec.devices + 500,
    async measure(context) {
      const nodes = await startCluster(context, roles, { sessions: { drainTimeoutMs: 0 } })
      for (const { adminUrl } of nodes) await untilInSync(adminUrl)
      return drive(context, spec, nodes)
    },
  }
}

/** Runs the workload on Grapevine and then on NATS. */
function besideNats(id: string, guarantee: string, spec: DeviceSpec): Scenario {
  const own = clusterScenario(`${id}-nats`, `${guarantee}, compared with NATS`, spec)
  return {
    ...own,
    beside: nats,
    metrics: [
      { key: 'share', title: 'of the NATS rate', unit: '%', better: 'higher' },
      { key: 'saturatedPerSecond', title: 'saturated', unit: '/s' },
      { key: 'natsPerSecond', title: 'NATS', unit: '/s' },
      { key: 'perBrokerCore', title: 'per core at the fixed rate', unit: '/s' },
      { key: 'natsPerCore', title: 'NATS', unit: '/s' },
    ],
    async measure(context) {
      const ours = await scoped(context, scope => own.measure(scope))
      const theirs = await drive(context, spec, await startNatsCluster(context, roles))
      const { saturatedPerSecond: natsPerSecond = NaN, perBrokerCore: natsPerCore = NaN } = theirs.metrics
      const share = (100 * (ours.metrics['saturatedPerSecond'] ?? NaN)) / natsPerSecond
      return {
        ...(theirs.fault !== undefined && { fault: `NATS: ${theirs.fault}` }),
        ...ours,
        metrics: { ...ours.metrics, share, natsPerSecond, natsPerCore },
      }
    },
  }
}

async function drive(
  context: RunContext,
  spec: DeviceSpec,
  brokers: readonly RunningBroker[],
): Promise<Measurement> {
  const target = { ...context.target, nodes: brokers.map(({ port, pid }) => ({ port, pid })) }
  const timing = { ...context.timing, warmupMs: deviceWarmupMs }
  return deviceMeasurement(spec, await context.load.call('devices', spec, target, timing))
}

/** Device traffic in which every message crosses nodes. */
export const clusterScenarios: readonly Scenario[] = [
  clusterScenario('qos0', 'QoS 0', base),
  clusterScenario('qos1', 'QoS 1, clean sessions', { ...base, qos: 1 }),
  clusterScenario('durable', 'QoS 1, replicated sessions', durable),
  besideNats('qos0', 'QoS 0', base),
  // On two cores, NATS cannot sustain the larger durable workload.
  besideNats('durable', 'QoS 1, replicated sessions', { ...durable, devices: 99, ratePerSecond: 300 }),
]

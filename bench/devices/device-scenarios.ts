import { connectStormScenario } from '../scenarios/connect-storm-scenario.ts'
import { type Metric, type Scenario, withFlags } from '../scenarios/scenario.ts'
import { backends, type DeviceSpec } from './device-spec.ts'
import { measureDevices } from './measure-devices.ts'
import { memoryScenario, webSocketMemoryScenarios } from './memory-scenario.ts'

const devices = 5000
const base: DeviceSpec = { shape: 'pairs', devices, qos: 0, topicsPerDevice: 1, ratePerSecond: 10_000 }

export const deviceMetrics: readonly [Metric, ...Metric[]] = [
  { key: 'perBrokerCore', title: 'per broker core', unit: '/s', better: 'higher' },
  { key: 'cpuUs', title: 'CPU per delivery', unit: 'µs', better: 'lower' },
  { key: 'p50Ms', title: 'p50', unit: 'ms', better: 'lower' },
  { key: 'p99Ms', title: 'p99', unit: 'ms', better: 'lower' },
  { key: 'saturatedPerSecond', title: 'saturated', unit: '/s', better: 'higher' },
  { key: 'saturatedPerBrokerCore', title: 'per broker core', unit: '/s', better: 'higher' },
  { key: 'lost', title: 'lost', unit: '' },
  { key: 'brokerCores', title: 'broker', unit: 'cores' },
  { key: 'loadCores', title: 'load', unit: 'cores' },
]

/** Builds a device scenario. `factor` is the required ratio of deliveries per CPU second to Mosquitto's. */
function deviceScenario(
  id: string,
  title: string,
  what: string,
  spec: DeviceSpec,
  factor?: number,
): Scenario {
  const build = (mload?: string): Scenario => ({
    id: `devices-${id}`,
    title,
    group: 'devices',
    against: 'brokers',
    tuneFor: 'latency',
    description: `${what}; ${spec.ratePerSecond} per second, then saturation`,
    metrics: deviceMetrics,
    budgets: factor === undefined ? [] : [{ kind: 'times', peer: 'mosquitto', factor }],
    needs: { ...(spec.qos === 1 && { qos: 1 }), ...(spec.shape === 'fan-in' && { shared: true }) },
    openFiles: 2 * spec.devices + 2000,
    measure: context => measureDevices(context, spec, context.target, mload),
  })
  const suitsMload = (spec.shape === 'pairs' || spec.shape === 'broadcast') && spec.topicsPerDevice === 1
  return suitsMload ? withFlags({ mload: undefined }, ({ mload }) => build(mload)) : build()
}

const pairs = `${devices} devices, each to a subscriber of its own; 256 B`

const overTcp: readonly Scenario[] = [
  deviceScenario('one-to-one', 'Devices one to one, QoS 0', pairs, base, 0.9),
  deviceScenario('qos1', 'Devices one to one, QoS 1', pairs, { ...base, qos: 1, ratePerSecond: 5000 }, 0.8),
  deviceScenario(
    'fan-in',
    'Devices to backends, QoS 1',
    `${devices} devices to a shared subscription with ${backends} members; 256 B`,
    { ...base, shape: 'fan-in', qos: 1, ratePerSecond: 5000 },
    1,
  ),
  deviceScenario(
    'backends',
    'Devices to backends by topic, QoS 1',
    `${devices} devices to ${backends} backends, each with a topic of its own; 256 B`,
    { ...base, subscribers: backends, qos: 1 },
  ),
  deviceScenario('broadcast', 'Broadcast to devices, QoS 0', `1 publisher to ${devices} devices; 256 B`, {
    ...base,
    shape: 'broadcast',
    ratePerSecond: 4,
  }),
  deviceScenario('keep-alive', 'Keep-alives only', `${devices} devices that send only PINGREQ`, {
    ...base,
    shape: 'keep-alive',
  }),
  connectStormScenario,
  memoryScenario(15_000),
]

const manyTopics = deviceScenario(
  'topics',
  'Devices one to one, 100,000 topics, QoS 0',
  'as devices-one-to-one, with 20 topics per device, which is more than the caches hold',
  { ...base, topicsPerDevice: 20 },
)

/** The TLS variant takes no flags, because mload has no TLS. */
function overTls({ flags: _flags, ...scenario }: Scenario): Scenario {
  const { id, title, needs } = scenario
  return {
    ...scenario,
    id: `${id}-tls`,
    title: `${title}, TLS`,
    description: `as ${id}, over TLS`,
    group: 'devices-tls',
    needs: { ...needs, tls: true },
    against: 'brokers',
    budgets: [],
  }
}

/** Benchmarks of IoT fleet traffic: thousands of connections that each send or receive one small packet at a time. */
export const deviceScenarios: readonly Scenario[] = [
  ...overTcp,
  manyTopics,
  ...overTcp.map(overTls),
  ...webSocketMemoryScenarios,
]

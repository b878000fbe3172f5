import { backends, type DevicePhase, type DeviceResult, type DeviceSpec } from './device-spec.ts'
import { connectStormScenario } from '../scenarios/connect-storm-scenario.ts'
import type { Measurement, Metric, Scenario } from '../scenarios/scenario.ts'

const devices = 5000
/** On one core, V8 needs several seconds of traffic to optimize the Node brokers' code. */
export const deviceWarmupMs = 4000
const base: DeviceSpec = { shape: 'pairs', devices, qos: 0, topicsPerDevice: 1, ratePerSecond: 10_000 }

export const deviceMetrics: readonly [Metric, ...Metric[]] = [
  { key: 'perBrokerCore', title: 'per broker core', unit: '/s', better: 'higher' },
  { key: 'p50Ms', title: 'p50', unit: 'ms', better: 'lower' },
  { key: 'p99Ms', title: 'p99', unit: 'ms', better: 'lower' },
  { key: 'saturatedPerSecond', title: 'saturated', unit: '/s', better: 'higher' },
  { key: 'saturatedPerBrokerCore', title: 'per broker core', unit: '/s', better: 'higher' },
  { key: 'lost', title: 'lost', unit: '' },
  { key: 'brokerCores', title: 'broker', unit: 'cores' },
  { key: 'loadCores', title: 'load', unit: 'cores' },
]

export function deviceMeasurement({ qos }: DeviceSpec, result: DeviceResult): Measurement {
  const { fixed, saturated, latency, lost, duplicated, reconnects } = result
  const mean = (key: keyof DevicePhase) => (fixed[0][key] + fixed[1][key]) / 2
  const isEmpty = mean('deliveredPerSecond') === 0
  return {
    metrics: {
      perBrokerCore: mean('deliveredPerSecond') / mean('brokerCores'),
      ...{ p50Ms: latency.p50Ms, p99Ms: latency.p99Ms, lost, duplicated, reconnects },
      saturatedPerSecond: saturated.deliveredPerSecond,
      saturatedPerBrokerCore: saturated.deliveredPerSecond / saturated.brokerCores,
      ...{ brokerCores: mean('brokerCores'), loadCores: mean('loadCores') },
      ...{ halfwayMib: fixed[0].residentMib, endMib: fixed[1].residentMib },
    },
    latencyCurve: latency.curve,
    ...(isEmpty && { fault: 'nothing was delivered' }),
    ...(qos > 0 && lost > 0 && { fault: `${lost} deliveries at QoS ${qos} were lost` }),
  }
}

/** Builds a device scenario. `factor` is the required ratio of deliveries per CPU second to Mosquitto's. */
function deviceScenario(
  id: string,
  title: string,
  what: string,
  spec: DeviceSpec,
  factor?: number,
): Scenario {
  return {
    ...{ id: `devices-${id}`, title, group: 'devices', against: 'brokers', tuneFor: 'latency' },
    description: `${what}; ${spec.ratePerSecond} per second, then saturation`,
    metrics: deviceMetrics,
    budgets: factor === undefined ? [] : [{ kind: 'times', peer: 'mosquitto', factor }],
    needs: { ...(spec.qos === 1 && { qos: 1 }), ...(spec.shape === 'fan-in' && { shared: true }) },
    openFiles: 2 * spec.devices + 2000,
    async measure({ load, target, timing: { measureMs } }) {
      const timing = { warmupMs: deviceWarmupMs, measureMs }
      return deviceMeasurement(spec, await load.call('devices', spec, target, timing))
    },
  }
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
]

const manyTopics = deviceScenario(
  'topics',
  'Devices one to one, 100,000 topics, QoS 0',
  'as devices-one-to-one, with 20 topics per device, which is more than the caches hold',
  { ...base, topicsPerDevice: 20 },
)

function overTls(scenario: Scenario): Scenario {
  const { id, title, needs } = scenario
  return {
    ...scenario,
    ...{ id: `${id}-tls`, title: `${title}, TLS`, description: `as ${id}, over TLS`, group: 'devices-tls' },
    ...{ needs: { ...needs, tls: true }, against: 'brokers', budgets: [] },
  }
}

/** Benchmarks of IoT fleet traffic: thousands of connections that each send or receive one small packet at a time. */
export const deviceScenarios: readonly Scenario[] = [...overTcp, manyTopics, ...overTcp.map(overTls)]

import type { Measurement, RunContext } from '../scenarios/scenario.ts'
import type { DevicePhase, DeviceResult, DeviceSpec, DeviceTarget, RateResult } from './device-spec.ts'
import { runMload } from './mload.ts'

/** On one core, V8 needs several seconds of traffic to optimize the Node brokers' code. */
const warmupMs = 4000

/** Measures device traffic at the fixed rate and at saturation, with the built-in load generator unless `mload` is given. */
export async function measureDevices(
  context: RunContext,
  spec: DeviceSpec,
  target: DeviceTarget,
  mload: string | undefined,
): Promise<Measurement> {
  const timing = { ...context.timing, warmupMs }
  if (mload === undefined)
    return deviceMeasurement(spec, await context.load.call('devices', spec, target, timing))
  // Saturation comes first, because it also warms up the broker.
  const saturated = await runMload(context, mload, { ...spec, ratePerSecond: 0 }, target, timing)
  const fixed = await runMload(context, mload, spec, target, timing)
  return rateMeasurement(spec, { ...fixed, lost: fixed.lost + saturated.lost }, saturationMetrics(saturated))
}

export function deviceMeasurement(spec: DeviceSpec, result: DeviceResult): Measurement {
  const { fixed, saturated, latency, lost, duplicated, reconnects } = result
  const mean = (key: keyof DevicePhase) => (fixed[0][key] + fixed[1][key]) / 2
  const whole = {
    deliveredPerSecond: mean('deliveredPerSecond'),
    brokerCores: mean('brokerCores'),
    loadCores: mean('loadCores'),
    p50Ms: latency.p50Ms,
    p99Ms: latency.p99Ms,
    lost,
  }
  const memory = { halfwayMib: fixed[0].residentMib, endMib: fixed[1].residentMib }
  return {
    ...rateMeasurement(spec, whole, { ...saturationMetrics(saturated), ...memory, duplicated, reconnects }),
    latencyCurve: latency.curve,
    ...(spec.qos === 2 && duplicated > 0 && { fault: `${duplicated} deliveries at QoS 2 were duplicated` }),
  }
}

export function rateMeasurement(
  { qos }: DeviceSpec,
  result: RateResult,
  moreMetrics: Measurement['metrics'],
): Measurement {
  const { deliveredPerSecond, brokerCores, lost } = result
  const perBrokerCore = deliveredPerSecond / brokerCores
  return {
    metrics: { ...result, perBrokerCore, cpuUs: 1e6 / perBrokerCore, ...moreMetrics },
    ...(deliveredPerSecond === 0 && { fault: 'nothing was delivered' }),
    ...(qos > 0 && lost > 0 && { fault: `${lost} deliveries at QoS ${qos} were lost` }),
  }
}

function saturationMetrics({ deliveredPerSecond, brokerCores }: DevicePhase | RateResult) {
  return { saturatedPerSecond: deliveredPerSecond, saturatedPerBrokerCore: deliveredPerSecond / brokerCores }
}

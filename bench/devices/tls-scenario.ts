import { setTimeout as sleep } from 'node:timers/promises'
import { loadAddon } from '../../src/listeners/native/addon.ts'
import { startLoad } from '../load-generator.ts'
import { anonymousKiB } from '../load/cpu-meter.ts'
import type { LoadTarget } from '../load/flow-spec.ts'
import { ensure } from '../scale/clients.ts'
import { type RunContext, withFlags } from '../scenarios/scenario.ts'
import { backends, type RateResult, type Traffic } from './device-spec.ts'

const warmupMs = 3000
/** Time for the broker to release the memory of the handshakes. */
const settleMs = 8000

/** All phases share one broker and its connections, because handshakes take most of a run's time. */
export const tlsScenario = withFlags({ devices: 3000 }, ({ devices }) => {
  const scaled = (value: number) => Math.round((value * devices) / 3000)
  const qos0: Traffic = { qos: 0, ratePerSecond: scaled(5000) }
  const qos1: Traffic = { qos: 1, ratePerSecond: scaled(3000) }
  const fanIn: Traffic = { qos: 1, ratePerSecond: scaled(5000), subscribers: backends }
  const duringStorm: Traffic = { qos: 1, ratePerSecond: scaled(1000) }
  const stormClients = scaled(10_000)
  return {
    id: 'tls-engines',
    title: 'Memory, CPU time and latency of TLS devices',
    group: 'devices-tls',
    description:
      `${devices} devices, TLS 1.3 with X25519, 256 B: each to a subscriber of its own at QoS 0 (${qos0.ratePerSecond}/s) and QoS 1 ` +
      `(${qos1.ratePerSecond}/s), to ${backends} backends (${fanIn.ratePerSecond}/s), and at ${duringStorm.ratePerSecond}/s while ` +
      `${stormClients} others connect`,
    metrics: [
      { key: 'kibPerClient', title: 'per client', unit: 'KiB', better: 'lower' },
      { key: 'connectUs', title: 'connect', unit: 'µs', better: 'lower' },
      { key: 'qos0Us', title: 'QoS 0', unit: 'µs', better: 'lower' },
      { key: 'qos1Us', title: 'QoS 1', unit: 'µs', better: 'lower' },
      { key: 'backendsUs', title: 'to backends', unit: 'µs', better: 'lower' },
      { key: 'p99Ms', title: 'p99 at QoS 1', unit: 'ms', better: 'lower' },
      { key: 'stormP99Ms', title: 'p99 in the storm', unit: 'ms', better: 'lower' },
      { key: 'stormPerSecond', title: 'storm', unit: '/s' },
    ],
    against: 'brokers',
    variants: [
      { label: 'native', settings: { tlsEngine: 'native' }, missing: missingAddon },
      { label: 'node', settings: { tlsEngine: 'node' } },
    ],
    tuneFor: 'latency',
    needs: { tls: true, qos: 1, version: 5 },
    openFiles: 2 * devices + stormClients + 500,
    async measure(context) {
      const { load, timing, progress } = context
      const target: LoadTarget = { ...context.target, keyExchange: 'X25519' }
      const connectUs = await load.call(
        'devices-open',
        { shape: 'pairs', devices, topicsPerDevice: 1, ...qos1 },
        target,
      )
      progress('publishing')
      const send = async (traffic: Traffic) =>
        costOf(await load.call('devices-rate', traffic, { ...timing, warmupMs }))
      const { cpuUs: qos0Us } = await send(qos0)
      const { cpuUs: qos1Us, p99Ms } = await send(qos1)
      const { cpuUs: backendsUs } = await send(fanIn)
      progress(`connecting ${stormClients} more clients`)
      const storm = await measureStorm(context, target, duringStorm, stormClients)
      return { metrics: { connectUs, qos0Us, qos1Us, backendsUs, p99Ms, ...storm } }
    },
  }
})

/** Measures the latency of the connected devices while further clients connect, and then the memory of those clients. */
async function measureStorm(context: RunContext, target: LoadTarget, traffic: Traffic, clients: number) {
  const { load, signal } = context
  const storm = startLoad(context)
  // The storm shares a core with the process that measures the latency, and must not delay it.
  await storm.call('lower-priority')
  const kibBefore = anonymousKiB(target.pid)
  await load.call('devices-start', traffic)
  const startMs = performance.now()
  await storm.call('connect-active', target, 0, clients)
  const stormPerSecond = (1000 * clients) / (performance.now() - startMs)
  const { p99Ms: stormP99Ms } = costOf(await load.call('devices-stop'))
  await sleep(settleMs, undefined, { signal })
  return { stormPerSecond, stormP99Ms, kibPerClient: (anonymousKiB(target.pid) - kibBefore) / clients }
}

function costOf({ brokerCores, deliveredPerSecond, p99Ms, lost }: RateResult) {
  ensure(lost === 0, `${lost} deliveries were lost`)
  return { cpuUs: (1e6 * brokerCores) / deliveredPerSecond, p99Ms }
}

function missingAddon(): string | undefined {
  const addon = loadAddon()
  return typeof addon === 'string' ? `${addon}; run npm run build:native` : undefined
}

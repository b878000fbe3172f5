/** Connects a fleet, interrupts its connections, and measures its return. */
import { setTimeout as sleep } from 'node:timers/promises'
import { openFilesMax } from '../../src/listeners/open-files.ts'
import { type Helper, startHelper } from '../helper-process.ts'
import { childrenOf, rssKiB, totalCpuSecondsOf } from '../load/cpu-meter.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import type { RunningBroker } from '../peers/broker-peer.ts'
import { percentile } from '../report/statistics.ts'
import { connectClient, ensure } from '../scale/clients.ts'
import type { Measurement, RunContext } from '../scenarios/scenario.ts'
import { siblingScript } from '../sibling-script.ts'
import type { DevicesApi } from './devices-process.ts'
import { EstablishedClient } from './established-client.ts'

const DEVICES_PER_PROCESS_MAX = 18_000
const FIRST_CONNECTS_PER_NODE = 100
/** The rate of all established clients together. */
const ESTABLISHED_MESSAGES_PER_SECOND = 50
const SAMPLE_INTERVAL_MS = 250
const PROGRESS_INTERVAL_SECONDS = 5
/** A run fails if the number of online devices reaches no new maximum for this long. */
const STALL_SECONDS = 180
/** Time for the brokers to finish their work, such as late wills, once all devices are online. */
const SETTLE_MS_MAX = 15_000
/** A reader of the statuses gives up after this long without a message. */
const READ_SILENCE_MS = 10_000

export interface LiveFleetWorkload {
  devices: number
  cleanSession: boolean
  /** `storm` drops every connection; `kill` kills the last broker. */
  event: 'storm' | 'kill'
  /** Connections that a storm drops per second; Infinity drops them at once. */
  rate: number
}

export interface FleetBrokers {
  brokers: readonly RunningBroker[]
  /** False if each broker has only the retained messages of its own clients. */
  isCluster: boolean
  /** Clients use TLS if this is set. */
  certFile: string | undefined
}

type Generators = readonly Helper<DevicesApi>[]
type Curve = [seconds: number, devices: number][]

export async function measureLiveFleet(
  context: RunContext,
  workload: LiveFleetWorkload,
  { brokers, isCluster, certFile }: FleetBrokers,
): Promise<Measurement> {
  const { devices, event, rate } = workload
  const addressOf = ({ port, tlsPort = 0 }: RunningBroker): SocketOptions =>
    certFile === undefined ? { port } : { port: tlsPort, certFile, keyExchange: 'X25519' }
  const settle = () =>
    sleep(Math.min(SETTLE_MS_MAX, 5 * context.timing.measureMs), undefined, { signal: context.signal })
  const victim = event === 'kill' ? brokers.at(-1) : undefined
  const survivors = brokers.filter(broker => broker !== victim)
  // Threads, and the child process of a promoted replica, may exit before the measurement ends.
  const cpuSeconds = () => sum(survivors.map(({ pid }) => totalCpuSecondsOf(pid)))

  const generators = await startDevices(context, workload, brokers.map(addressOf))
  const ramp = await untilOnline(context, 'connecting', generators, devices, performance.now())
  await settle()
  const steady = { cpuSeconds: cpuSeconds(), sinceMs: performance.now() }
  await settle()
  const steadyCores = (1000 * (cpuSeconds() - steady.cpuSeconds)) / (performance.now() - steady.sinceMs)
  const established = survivors.map(broker => context.own(new EstablishedClient(addressOf(broker))))
  for (const client of established) await client.connect()

  const cpuBefore = cpuSeconds()
  const startedAtMs = performance.now()
  for (const client of established)
    client.start((1000 * established.length) / ESTABLISHED_MESSAGES_PER_SECOND)
  const interruptions = generators.map(generator =>
    victim === undefined
      ? generator.call('dropAll', (1000 * devices) / rate)
      : generator.call('expectLoss', addressOf(victim).port),
  )
  const returning = sum(await Promise.all(interruptions))
  if (victim !== undefined && isRunning(victim)) process.kill(victim.pid, 'SIGKILL')
  const curve = await untilOnline(context, 'returning', generators, devices, startedAtMs)
  const cpuMs = (1000 * (cpuSeconds() - cpuBefore)) / returning
  for (const client of established) client.stop()
  const memoryMib =
    sum(
      survivors
        .filter(isRunning)
        .flatMap(({ pid }) => [pid, ...childrenOf(pid)])
        .map(rssKiB),
    ) / 1024

  context.progress('checking the stored statuses')
  await settle()
  ensure(survivors.every(isRunning), 'a broker exited')
  const { attempts, disconnects } = await countsOf(generators)
  const latenciesMs = established.flatMap(client => client.latenciesMs)
  const storedOnline = await countStoredOnline(isCluster ? survivors.slice(0, 1) : survivors, devices)
  return {
    metrics: {
      seconds: secondsUntil(curve, devices),
      firstPercentSeconds: secondsUntil(curve, devices - 0.99 * returning),
      disconnectedAgain: disconnects + established.filter(client => client.wasDisconnected).length,
      cpuMs,
      attempts,
      p99Ms: percentile(latenciesMs, 99),
      storedOnline,
      rampSeconds: secondsUntil(ramp, devices),
      steadyCores,
      memoryMib,
    },
    connectedCurve: [[0, devices - returning], ...curve],
    fault:
      storedOnline === devices
        ? undefined
        : `only ${storedOnline} of ${devices} stored statuses are "online"`,
  }
}

async function startDevices(
  context: RunContext,
  { devices, cleanSession }: LiveFleetWorkload,
  brokers: readonly SocketOptions[],
): Promise<Generators> {
  const script = siblingScript(import.meta.url, './devices-process')
  const processes = Math.ceil(devices / Math.min(DEVICES_PER_PROCESS_MAX, 0.9 * openFilesMax()))
  const concurrent = Math.ceil((FIRST_CONNECTS_PER_NODE * brokers.length) / processes)
  const firstOf = (index: number) => Math.floor((index * devices) / processes)
  return Promise.all(
    Array.from({ length: processes }, async (_, index) => {
      const generator = startHelper<DevicesApi>(context, 'unpinned', script, [], 0)
      const first = firstOf(index)
      await generator.call('start', {
        first,
        count: firstOf(index + 1) - first,
        brokers,
        cleanSession,
        concurrent,
      })
      return generator
    }),
  )
}

/** Samples the number of online devices until all are online. */
async function untilOnline(
  { progress, signal }: RunContext,
  phase: string,
  generators: Generators,
  devices: number,
  startedAtMs: number,
): Promise<Curve> {
  const curve: Curve = []
  let best = { online: 0, seconds: 0 }
  let reportedSeconds = 0
  while (best.online < devices) {
    await sleep(SAMPLE_INTERVAL_MS, undefined, { signal })
    const { online, attempts } = await countsOf(generators)
    const seconds = Math.round(performance.now() - startedAtMs) / 1000
    curve.push([seconds, online])
    if (online > best.online) best = { online, seconds }
    const state = `${phase}: ${online} of ${devices} devices online after ${seconds.toFixed(0)} s and ${attempts} attempts`
    ensure(seconds - best.seconds < STALL_SECONDS, `no progress for ${STALL_SECONDS} s while ${state}`)
    if (online < devices && seconds - reportedSeconds < PROGRESS_INTERVAL_SECONDS) continue
    reportedSeconds = seconds
    progress(state)
  }
  return curve
}

async function countsOf(generators: Generators) {
  const counts = await Promise.all(generators.map(generator => generator.call('counts')))
  return {
    online: sum(counts.map(({ online }) => online)),
    attempts: sum(counts.map(({ attempts }) => attempts)),
    disconnects: sum(counts.map(({ disconnects }) => disconnects)),
  }
}

async function countStoredOnline(brokers: readonly RunningBroker[], devices: number): Promise<number> {
  const statuses = new Map<string, string>()
  let receivedAtMs = performance.now()
  for (const { port } of brokers) {
    const reader = await connectClient({ port }, 'status-reader')
    reader.onMessage = (topic, payload) => {
      statuses.set(topic, payload)
      receivedAtMs = performance.now()
    }
    ensure(await reader.subscribe(['status/#'], 0), 'the subscription to the statuses was refused')
    receivedAtMs = performance.now()
  }
  while (statuses.size < devices && performance.now() - receivedAtMs < READ_SILENCE_MS)
    await sleep(SAMPLE_INTERVAL_MS)
  return [...statuses.values()].filter(status => status === 'online').length
}

function isRunning({ pid }: RunningBroker): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

function secondsUntil(curve: Curve, devices: number): number {
  return curve.find(([, online]) => online >= devices)?.[0] ?? Number.NaN
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}

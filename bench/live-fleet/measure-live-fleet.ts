/** Connects a fleet, interrupts its connections, and measures its return. */
import { setTimeout as sleep } from 'node:timers/promises'
import { totals } from '../../src/schemas/admin/common-schemas.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import { percentile, sum } from '../report/statistics.ts'
import { connectClient, ensure } from '../scale/clients.ts'
import type { Measurement, RunContext } from '../scenarios/scenario.ts'
import { EstablishedPair } from './established-pair.ts'
import { addressesOf, type FleetBrokers, isRunning, memoryMibOf, meterCpu } from './fleet-brokers.ts'
import type { Interruption } from './live-devices.ts'
import { LiveFleet } from './live-fleet.ts'

const FIRST_CONNECTS_PER_NODE = 100
/** The rate of all established clients together. */
const ESTABLISHED_MESSAGES_PER_SECOND = 50
/** Longer than the longest planned stop. */
const STOP_GRACE_MS = 660_000
/** Time for the brokers to finish their work, such as late wills, once all devices are online. */
const SETTLE_MS_MAX = 15_000
/** A reader of the statuses gives up after this long without a message. */
const READ_SILENCE_MS = 10_000
const READ_POLL_MS = 250

export interface LiveFleetWorkload {
  devices: number
  cleanSession: boolean
  hasBackend: boolean
  event: 'storm' | 'roam' | 'index-loss' | 'kill' | 'stop' | 'restart'
  /** Connections that a storm drops per second; Infinity drops them at once. */
  rate: number
  /** Reading them needs MQTT 5, and retained messages for a wildcard. */
  skipsStoredStatuses?: true
}

interface FleetEvent extends Omit<Interruption, 'brokers'> {
  /** The index of the node that `action` ends. */
  readonly leaving?: number
  readonly action?: () => Promise<void>
}

interface Run {
  readonly context: RunContext
  readonly brokers: FleetBrokers
  readonly fleet: LiveFleet
  readonly cpuSeconds: () => number
}

type EventResult = Awaited<ReturnType<typeof measureEvent>>

export async function measureLiveFleet(
  context: RunContext,
  workload: LiveFleetWorkload,
  brokers: FleetBrokers,
): Promise<Measurement> {
  const { devices, cleanSession, event } = workload
  const { nodes, cluster } = brokers
  const removed = event === 'kill' || event === 'stop' ? nodes.length - 1 : undefined
  const fleet = new LiveFleet(context, {
    devices,
    cleanSession,
    brokers: addressesOf(brokers),
    concurrent: FIRST_CONNECTS_PER_NODE * nodes.length,
    backendBrokers: workload.hasBackend && cluster !== undefined ? addressesOf(brokers, removed) : undefined,
  })
  const rampSeconds = await fleet.connect(() => settle(context))
  const cpuSeconds = meterCpu(context, brokers)
  const steady = { cpuSeconds: cpuSeconds(), sinceMs: performance.now() }
  await settle(context)
  const steadyCores = (1000 * (cpuSeconds() - steady.cpuSeconds)) / (performance.now() - steady.sinceMs)

  const results: EventResult[] = []
  for (const each of eventsOf(workload, brokers))
    results.push(await measureEvent({ context, brokers, fleet, cpuSeconds }, each))

  const survivors = nodes.filter((_, index) => index !== removed)
  ensure(survivors.every(isRunning), 'a broker exited')
  const faults = await fleet.losses()
  const metrics = metricsOf(results)
  const stored: { storedOnline?: number } = {}
  if (workload.skipsStoredStatuses !== true) {
    context.progress('checking the stored statuses')
    const readers = addressesOf(brokers, removed).slice(0, cluster ? 1 : undefined)
    const count = (stored.storedOnline = await countStoredOnline(readers, devices))
    if (count < devices) faults.push(`only ${count} of ${devices} stored statuses are "online"`)
  }
  // A rolling restart has to disconnect the backend too.
  if (event !== 'restart') metrics.disconnectedAgain += fleet.backendDisconnects
  return {
    metrics: { ...metrics, failovers: cluster?.failovers() ?? 0, ...stored, rampSeconds, steadyCores },
    connectedCurve: curveOf(results),
    fault: faults.length === 0 ? undefined : faults.join('; '),
  }
}

function eventsOf(
  { event, devices, rate }: LiveFleetWorkload,
  { nodes, cluster }: FleetBrokers,
): FleetEvent[] {
  const last = nodes.length - 1
  const running = (index: number) => {
    ensure(isRunning(nodes[index]!), 'a broker exited')
    return nodes[index]!
  }
  switch (event) {
    case 'storm':
    case 'roam':
      return [{ dropOverMs: (1000 * devices) / rate, isRoaming: event === 'roam' }]
    case 'index-loss':
      return [{ dropOverMs: 0, action: async () => cluster?.killIndexWorker(last) }]
    case 'kill':
      return [{ leaving: last, action: async () => void process.kill(running(last).pid, 'SIGKILL') }]
    case 'stop':
      return [{ leaving: last, action: async () => running(last).stop(STOP_GRACE_MS) }]
    case 'restart':
      return nodes.map((_, index) => ({
        leaving: index,
        async action() {
          await running(index).stop(STOP_GRACE_MS)
          await cluster?.restart(index)
        },
      }))
  }
}

async function measureEvent(
  { context, brokers, fleet, cpuSeconds }: Run,
  { leaving, action, ...interruption }: FleetEvent,
) {
  const staying = addressesOf(brokers, leaving)
  const pairs = await startEstablished(context, staying, brokers.cluster !== undefined)
  const cpuBefore = cpuSeconds()
  const { interrupted, samples } = await fleet.interrupt({ ...interruption, brokers: staying }, action)
  const usage = { cpuSeconds: cpuSeconds() - cpuBefore, memoryMib: memoryMibOf(brokers) }
  for (const pair of pairs) pair.stop()
  await settle(context)
  const tally = await fleet.tally()
  const latenciesMs = pairs.flatMap(pair => pair.latenciesMs)
  return {
    ...tally,
    ...usage,
    interrupted,
    samples,
    seconds: samples.at(-1)!.seconds,
    firstPercentSeconds: samples.find(({ returned }) => returned >= interrupted / 100)!.seconds,
    disconnectedAgain: tally.disconnects - interrupted + sum(pairs.map(pair => pair.disconnects)),
    p99Ms: percentile(latenciesMs, 99),
  }
}

/** Starts a publisher on each broker. In a cluster, its subscriber is on the next node. */
async function startEstablished(
  context: RunContext,
  brokers: readonly SocketOptions[],
  isCluster: boolean,
): Promise<EstablishedPair[]> {
  const pairs = brokers.map(() => context.own(new EstablishedPair()))
  for (const [index, pair] of pairs.entries())
    await pair.connect(brokers[index]!, brokers[isCluster ? (index + 1) % brokers.length : index]!)
  for (const pair of pairs) pair.start((1000 * pairs.length) / ESTABLISHED_MESSAGES_PER_SECOND)
  return pairs
}

/** Adds up the events' counts and durations, and takes the worst of their other figures. */
function metricsOf(results: readonly EventResult[]) {
  const worst = (read: (result: EventResult) => number) =>
    Math.max(...results.map(result => read(result) || 0))
  const { cpuSeconds, interrupted } = totals(results, 'cpuSeconds', 'interrupted')
  return {
    ...totals(results, 'seconds', 'attempts', 'timeouts', 'disconnectedTwice', 'disconnectedAgain'),
    firstPercentSeconds: worst(result => result.firstPercentSeconds),
    outageP50Seconds: worst(result => percentile(result.outagesMs, 50)) / 1000,
    outageP99Seconds: worst(result => percentile(result.outagesMs, 99)) / 1000,
    p99Ms: worst(result => result.p99Ms),
    memoryMib: worst(result => result.memoryMib),
    cpuMs: (1000 * cpuSeconds) / interrupted,
  }
}

/** Joins the events' curves, without the pauses between them. */
function curveOf(results: readonly EventResult[]): [seconds: number, devices: number][] {
  return results.flatMap(({ samples }, index) => {
    const start = totals(results.slice(0, index), 'seconds').seconds
    return samples.map(({ seconds, online }): [number, number] => [start + seconds, online])
  })
}

function settle({ timing, signal }: RunContext): Promise<void> {
  return sleep(Math.min(SETTLE_MS_MAX, 5 * timing.measureMs), undefined, { signal })
}

export async function countStoredOnline(brokers: readonly SocketOptions[], devices: number): Promise<number> {
  const statuses = new Map<string, string>()
  let receivedAtMs = performance.now()
  for (const broker of brokers) {
    const reader = await connectClient(broker, 'status-reader')
    reader.onMessage = (topic, payload) => {
      statuses.set(topic, payload)
      receivedAtMs = performance.now()
    }
    ensure(await reader.subscribe(['status/#'], 0), 'the subscription to the statuses was refused')
    receivedAtMs = performance.now()
  }
  while (statuses.size < devices && performance.now() - receivedAtMs < READ_SILENCE_MS)
    await sleep(READ_POLL_MS)
  return [...statuses.values()].filter(status => status === 'online').length
}

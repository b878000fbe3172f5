import { setTimeout as pause } from 'node:timers/promises'
import { rssKiB, cpuSecondsOf } from '../load/cpu-meter.ts'
import { type StartedNode, ownNode } from '../peers/grapevine.ts'
import { PostgresServer } from '../peers/postgres-server.ts'
import { RunFailure, type Scope, scoped } from '../scope.ts'
import { stableRss } from './idle-memory-scenario.ts'
import { startQueueNode, workSpec, lossFault, fillAndDrain } from './queue-scenarios.ts'
import type { RunContext, Scenario } from './scenario.ts'
import {
  httpDestination,
  kafkaDestination,
  postgresDestination,
  type BenchDestination,
} from './sink-destinations.ts'

const NAME = 'sink'
const POLL_MS = 25
/** Time without progress after which the run fails; longer than a connector's maximum backoff. */
const STALL_MS = 30_000
const BACKLOG_BYTES = 1e9
const BACKLOG_PAYLOAD_BYTES = 8192

function sinkScenario(
  type: string,
  start: () => Promise<BenchDestination>,
  missing?: () => string | undefined,
): Scenario {
  return {
    id: `sink-${type}`,
    title: `A sink of type ${type}`,
    group: 'sinks',
    against: 'own',
    contestant: 'grapevine',
    description:
      `${workSpec.publishers} publishers build a backlog at QoS 1, which one partition then sends; against ` +
      `${workSpec.consumers} MQTT consumers that empty a queue; ${workSpec.payloadBytes} B`,
    metrics: [
      { key: 'share', title: 'of the consumers’ rate', unit: '%', better: 'higher' },
      { key: 'sentPerSecond', title: 'sink', unit: '/s', better: 'higher' },
      { key: 'consumedPerSecond', title: 'consumers', unit: '/s' },
      { key: 'cpuUsPerSent', title: 'CPU µs per message', unit: '', better: 'lower' },
      { key: 'lost', title: 'lost', unit: '' },
    ],
    budgets: [{ kind: 'at-least', value: 50 }],
    ...(missing && { missing }),
    async measure(context) {
      const { deliveredPerSecond: consumedPerSecond } = await scoped(context, async scope =>
        fillAndDrain(scope, await startQueueNode(scope, 'batch')),
      )
      const { node, destination } = await startSink(context, start)
      const appended = await fill(context, node, workSpec.payloadBytes, context.timing.measureMs)
      const { sentPerSecond, cpuUsPerSent, lost } = await drain(node, destination, appended)
      const share = (100 * sentPerSecond) / consumedPerSecond
      return {
        metrics: { share, sentPerSecond, consumedPerSecond, cpuUsPerSent, lost },
        fault: lossFault(lost),
      }
    },
  }
}

const backlogScenario: Scenario = {
  id: 'sink-backlog',
  title: 'Memory with a 1 GB backlog',
  group: 'sinks',
  against: 'own',
  contestant: 'grapevine',
  description: `an HTTP sink whose destination is down collects 1 GB in messages of ${BACKLOG_PAYLOAD_BYTES} B, then sends them`,
  metrics: [
    { key: 'growthMib', title: 'growth', unit: 'MiB', better: 'lower' },
    { key: 'quarterMib', title: 'RSS at 0.25 GB', unit: 'MiB' },
    { key: 'fullMib', title: 'at 1 GB', unit: 'MiB' },
    { key: 'peakMib', title: 'peak while sending', unit: 'MiB' },
    { key: 'sentPerSecond', title: 'sent', unit: '/s', better: 'higher' },
    { key: 'lost', title: 'lost', unit: '' },
  ],
  budgets: [{ kind: 'at-most', value: 50 }],
  async measure(context) {
    const { node, destination } = await startSink(context, httpDestination)
    let appended = 0
    const mibAt = async (bytes: number): Promise<number> => {
      while (appended * BACKLOG_PAYLOAD_BYTES < bytes)
        appended += await fill(context, node, BACKLOG_PAYLOAD_BYTES, 250)
      return (await stableRss(node)) / 1024
    }
    const quarterMib = await mibAt(BACKLOG_BYTES / 4)
    const fullMib = await mibAt(BACKLOG_BYTES)
    const { peakMib, sentPerSecond, lost } = await drain(node, destination, appended)
    return {
      metrics: { growthMib: fullMib - quarterMib, quarterMib, fullMib, peakMib, sentPerSecond, lost },
      fault: lossFault(lost),
    }
  },
}

/** Publishes for `measureMs` without consumers, and returns the number of messages published. */
async function fill(
  context: RunContext,
  node: StartedNode,
  payloadBytes: number,
  measureMs: number,
): Promise<number> {
  const timing = { ...context.timing, measureMs }
  const spec = { ...workSpec, consumers: 0, payloadBytes }
  return (await fillAndDrain({ ...context, timing }, node, spec)).appended
}

/** Opens the destination and waits for an empty backlog. Timing starts at the last poll that saw the full backlog. */
async function drain(node: StartedNode, destination: BenchDestination, appended: number) {
  const sample = () => ({ atMs: performance.now(), cpuSeconds: cpuSecondsOf(node.pid) })
  const opening = destination.open()
  let start = sample()
  let [left, progressMs, peakKiB] = [appended, start.atMs, 0]
  while (left > 0) {
    await Promise.race([opening.then(() => pause(POLL_MS)), pause(POLL_MS)])
    const now = (await backlogOf(node)) ?? left
    if (now === appended) start = sample()
    if (now < left) progressMs = performance.now()
    if (performance.now() - progressMs > STALL_MS)
      throw new RunFailure(`the sink stalled with ${now} messages left`)
    left = now
    peakKiB = Math.max(peakKiB, rssKiB(node.pid))
  }
  const end = sample()
  return {
    sentPerSecond: (1000 * appended) / (end.atMs - start.atMs),
    cpuUsPerSent: (1e6 * (end.cpuSeconds - start.cpuSeconds)) / appended,
    peakMib: peakKiB / 1024,
    lost: Math.max(0, appended - (await destination.count())),
  }
}

/** Returns the number of messages in the connector's queue; undefined until the queue has an owner. */
async function backlogOf({ adminUrl }: StartedNode): Promise<number | undefined> {
  const response = await fetch(`${adminUrl}/api/v1/queues`)
  const { queues } = (await response.json()) as { queues: { status: { messages: number } | null }[] }
  return queues[0]?.status?.messages
}

async function startSink(scope: Scope, start: () => Promise<BenchDestination>) {
  const destination = await start()
  scope.own({ stop: () => destination.close() })
  const connector = { name: NAME, filters: ['bench/work'], maxBytes: 4 * BACKLOG_BYTES, ...destination.keys }
  const node = await ownNode(scope, { storage: { sync: 'batch' }, connectors: [connector] })
  while ((await backlogOf(node)) === undefined) await pause(POLL_MS, undefined, { signal: scope.signal })
  return { node, destination }
}

export const sinkScenarios: readonly Scenario[] = [
  sinkScenario('http', httpDestination),
  sinkScenario('postgres', postgresDestination, () =>
    PostgresServer.isInstalled() ? undefined : 'install PostgreSQL (Debian: apt-get install postgresql)',
  ),
  sinkScenario('kafka', kafkaDestination, () =>
    process.env['KAFKA_LIBS']
      ? undefined
      : 'install Java, and set KAFKA_LIBS to the folder with the JAR files of Kafka 4',
  ),
  backlogScenario,
]

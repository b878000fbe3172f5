import { setTimeout as sleep } from 'node:timers/promises'
import { forEachConcurrently } from '../load/connect-many.ts'
import { anonymousKiB, cpuSecondsDuring } from '../load/cpu-meter.ts'
import { startMember, startSettledCluster, withoutDrain } from '../mesh/linked-nodes.ts'
import { type RunContext, type Scenario, withFlags } from '../scenarios/scenario.ts'
import { connectClient, ensure, memorySettleMs, readMetric } from './clients.ts'
import { fill, paced, publishStatus, readAll, stallOfSubscription } from './retained-load.ts'

const common = { group: 'retained', against: 'etcd', contestant: 'nodes and etcd' } as const
const defaults = { nodes: 3, topics: 500_000 }
const cpuMetric = { key: 'cpuUs', title: 'CPU per publish', unit: 'µs', better: 'lower' } as const
const joinMetric = { key: 'joinSeconds', title: 'new node ready', unit: 's', better: 'lower' } as const
const stallMetric = { key: 'stallMs', title: 'longest stall', unit: 'ms', better: 'lower' } as const

const statusScenario = withFlags({ nodes: 3 }, ({ nodes: count }) => ({
  ...common,
  id: 'retained-status',
  title: 'Extra cost of the retain flag',
  description: `30 clients on ${count} nodes each publish 100 B at QoS 1 ten times per second, without subscribers; plain, then retained`,
  metrics: [
    { key: 'extraUs', title: 'extra CPU per publish', unit: 'µs', better: 'lower' },
    { key: 'plainUs', title: 'plain', unit: 'µs' },
    { key: 'retainedUs', title: 'retained', unit: 'µs' },
  ],
  async measure(context) {
    const nodes = await startSettledCluster(context, count)
    const clients = await forEachConcurrently(30, i => connectClient(nodes[i % count]!, `writer-${i}`))
    const intervalMs = 100
    const steps = Math.ceil(context.timing.measureMs / intervalMs)
    const publish = (retain: boolean) =>
      forEachConcurrently(clients.length, async i => {
        await sleep((i * intervalMs) / clients.length)
        await paced(
          intervalMs,
          step => step < steps,
          step => publishStatus(clients[i]!, [i * steps + step], retain),
        )
      })
    const costUs = async (retain: boolean) => {
      // The pause includes the delayed propagation to the other nodes.
      const seconds = await cpuSecondsDuring([context.broker, ...nodes], () =>
        publish(retain).then(() => sleep(2000)),
      )
      return (1e6 * seconds) / (steps * clients.length)
    }
    await costUs(true) // warm-up
    const [plainUs, retainedUs] = [await costUs(false), await costUs(true)]
    return { metrics: { extraUs: retainedUs - plainUs, plainUs, retainedUs } }
  },
}))

const topicsScenario = withFlags(defaults, ({ nodes: count, topics }) => ({
  ...common,
  id: 'retained-topics',
  title: 'Many retained messages',
  description: `${topics} retained messages of 100 B on ${count} nodes; one node restarts; a new node joins and sends them all to a subscriber`,
  metrics: [
    cpuMetric,
    { key: 'bytesPerTopic', title: 'memory per topic', unit: 'B', better: 'lower' },
    { key: 'memoryMib', title: 'per node', unit: 'MiB' },
    { key: 'restartSeconds', title: 'restart', unit: 's', better: 'lower' },
    joinMetric,
    { key: 'readSeconds', title: 'read all', unit: 's', better: 'lower' },
    stallMetric,
  ],
  async measure(context) {
    const { nodes, servers, writer, start, leaseFault } = await startRetainedCluster(context, count, topics)
    const last = nodes[count - 1]!
    let cpuSeconds = 0
    const kibAfterFill = async (first: number, end: number) => {
      cpuSeconds += await cpuSecondsDuring(servers, () => fill(context, writer, first, end))
      await sleep(memorySettleMs, undefined, { signal: context.signal })
      return anonymousKiB(last.pid)
    }
    const baseline = Math.floor(topics / 5)
    const [baselineKib, fullKib] = [await kibAfterFill(0, baseline), await kibAfterFill(baseline, topics)]
    const [restartSeconds, restarted] = await timed(() => last.stop(60_000).then(() => start(count - 1)))
    const repaired = await readMetric(restarted.adminUrl, 'grapevine_retained_repaired_total')
    ensure(repaired === 0, `the restarted node had to repair ${repaired} messages`)
    await readAll(context, restarted, topics)
    const [joinSeconds, joined] = await timed(() => start(count))
    const [readSeconds, stallMs] = await timed(() => readAll(context, joined, topics))
    const cpuUs = (1e6 * cpuSeconds) / topics
    const memory = {
      bytesPerTopic: (1024 * (fullKib - baselineKib)) / (topics - baseline),
      memoryMib: fullKib / 1024,
    }
    return {
      metrics: { cpuUs, ...memory, restartSeconds, joinSeconds, readSeconds, stallMs },
      fault: leaseFault(),
    }
  },
}))

/** The prime `stride` scatters the updates over the topics. */
const updates = { batch: 28, intervalMs: 10, stride: 7919 }

const busyScenario = withFlags(defaults, ({ nodes: count, topics }) => ({
  ...common,
  id: 'retained-busy',
  title: 'Retained messages that keep changing',
  description:
    `${topics} retained messages of 100 B on ${count} nodes, with ${(1000 * updates.batch) / updates.intervalMs} updates per second; ` +
    'a client subscribes to them all, and a new node joins',
  metrics: [cpuMetric, stallMetric, joinMetric],
  async measure(context) {
    const { nodes, servers, writer, start, leaseFault } = await startRetainedCluster(context, count, topics)
    const pause = (ms: number) => sleep(ms, undefined, { signal: context.signal })
    await fill(context, writer, 0, topics)
    await pause(10_000)
    context.progress('updating')
    let [sent, isUpdating] = [0, true]
    const update = () =>
      publishStatus(
        writer,
        Array.from({ length: updates.batch }, () => (sent++ * updates.stride) % topics),
      )
    const observe = async () => {
      const cpuUs = (1e6 * (await cpuSecondsDuring(servers, () => pause(context.timing.measureMs)))) / sent
      const reader = await connectClient(nodes[1], 'reader')
      reader.onMessage = () => {}
      const endMs = performance.now() + 5000
      const stallMs = await stallOfSubscription(nodes[1], reader, 1, () => performance.now() > endMs)
      const [joinSeconds] = await timed(() => start(count))
      return { cpuUs, stallMs, joinSeconds }
    }
    const tasks = [
      observe().finally(() => (isUpdating = false)),
      paced(updates.intervalMs, () => isUpdating, update),
    ] as const
    // The scope must own the new node before a failed update ends it.
    await Promise.allSettled(tasks)
    const [metrics] = await Promise.all(tasks)
    return { metrics, fault: leaseFault() }
  },
}))

/** Starts a cluster whose limits allow `topics` retained messages. */
async function startRetainedCluster(context: RunContext, count: number, topics: number) {
  const configuration = { ...withoutDrain, retained: { messagesMax: 2 * topics, bytesMax: 1000 * topics } }
  let warnings = ''
  const options = { startTimeoutMs: 1_200_000, onOutput: (text: string) => (warnings += text) }
  const nodes = await startSettledCluster(context, count, configuration, options)
  return {
    nodes,
    servers: [context.broker, ...nodes],
    writer: await connectClient(nodes[0], 'writer'),
    start: (index: number) => {
      context.progress(`waiting for node-${index} to be ready`)
      return startMember(context, index, configuration, options)
    },
    /** Returns the first warning about a lease or fencing, which shows that the load stalled a node. */
    leaseFault: () => /^.*"event":"[^"]*\b(lease|fenc).*/m.exec(warnings)?.[0],
  }
}

async function timed<T>(work: () => Promise<T>): Promise<[seconds: number, result: T]> {
  const startMs = performance.now()
  const result = await work()
  return [(performance.now() - startMs) / 1000, result]
}

export const retainedScenarios: readonly Scenario[] = [statusScenario, topicsScenario, busyScenario]

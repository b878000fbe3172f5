import { setTimeout as sleep } from 'node:timers/promises'
import { startHelper } from '../helper-process.ts'
import type { SpreadResult, SpreadSpec } from '../load/spread.ts'
import type { Measurement, RunContext, Scenario } from '../scenarios/scenario.ts'
import { siblingScript } from '../sibling-script.ts'
import type { SpreadCounts, SpreadApi } from './spread-process.ts'

const nodeCount = 20
const changesPerSecond = 20

/** Time after SUBACK by which a subscription is expected to have reached all nodes. */
const settledMs = 100

/** Propagation counts as finished once the histogram has not changed for this long. */
const quietMs = 500

/** How long idle CPU use is measured. The idle use is subtracted from the CPU cost of the subscription changes. */
const idleMs = 3000

interface Cluster {
  /** Runs the subscription load. `measured` is called before the clients disconnect, which removes their subscriptions. */
  spread(spec: Omit<SpreadSpec, 'changesPerSecond'>, measured?: () => Promise<void>): Promise<SpreadResult>
  counts(): Promise<SpreadCounts>
}

/** Starts a cluster: one process on the broker core, or several unpinned processes on the run's etcd. */
async function startNodes(context: RunContext, processes: number): Promise<Cluster> {
  const { broker, load, timing, directory } = context
  const each = nodeCount / processes
  const script = siblingScript(import.meta.url, './spread-process')
  const helpers = Array.from({ length: processes }, (_, index) => {
    const args = [directory, nodeCount, index * each, (index + 1) * each - 1]
    if (processes > 1) args.push(`http://127.0.0.1:${broker.port}`)
    return startHelper<SpreadApi>(context, processes > 1 ? 'unpinned' : 'broker', script, args, each)
  })
  const ports = (await Promise.all(helpers.map(helper => helper.call('ports')))).flat()
  return {
    counts: async () => sumOf(await Promise.all(helpers.map(helper => helper.call('counts')))),
    spread: async (spec, measured) => {
      const result = await load.call('spread', { ...spec, changesPerSecond }, { ports }, timing)
      await measured?.()
      await load.call('spread-close')
      return result
    },
  }
}

function sumOf(parts: readonly SpreadCounts[]): SpreadCounts {
  const sum: SpreadCounts = { bounds: [], counts: [], maxMs: 0, cpuSeconds: 0 }
  for (const counts of parts) {
    sum.bounds = counts.bounds
    for (const [index, count] of counts.counts.entries()) sum.counts[index] = (sum.counts[index] ?? 0) + count
    sum.maxMs = Math.max(sum.maxMs, counts.maxMs)
    sum.cpuSeconds += counts.cpuSeconds
  }
  return sum
}

async function measureSpread(context: RunContext, processes: number): Promise<Measurement> {
  const cluster = await startNodes(context, processes)
  // Warm up, so that cold code is not measured.
  await cluster.spread({ prefix: 'warm-up', barrier: 'local', probesAfterMs: [] })
  const settled = await settledCounts(cluster)
  const idleFromMs = performance.now()
  await sleep(idleMs)
  const before = await cluster.counts()
  let after = before
  const startMs = performance.now()
  const idleCores = ((before.cpuSeconds - settled.cpuSeconds) * 1000) / (startMs - idleFromMs)
  const spec = { prefix: 'local', barrier: 'local', probesAfterMs: [] } as const
  const { changes } = await cluster.spread(spec, async () => {
    after = await cluster.counts()
  })
  const seconds = (performance.now() - startMs) / 1000
  const cpuSeconds = after.cpuSeconds - before.cpuSeconds
  const counts = after.counts.map((count, index) => count - (before.counts[index] ?? 0))
  const bounds = [...after.bounds, Number.POSITIVE_INFINITY].map(bound => Math.min(bound, after.maxMs))
  const batches = counts.reduce((sum, count) => sum + count, 0)
  const all = await cluster.spread({ prefix: 'all', barrier: 'all', probesAfterMs: [] })
  return {
    metrics: {
      spreadP99: percentileOf(bounds, counts, 99),
      spreadP50: percentileOf(bounds, counts, 50),
      spreadMax: percentileOf(bounds, counts, 100),
      batches,
      changes,
      subackP50: all.suback.p50Ms,
      subackP99: all.suback.p99Ms,
      subackMax: all.suback.maxMs,
      refused: all.refused,
      brokerCores: cpuSeconds / seconds,
      changeCpu: ((cpuSeconds - idleCores * seconds) * 1000) / changes / nodeCount,
    },
    latencyCurve: all.suback.curve,
    ...(batches === 0 ? { fault: 'the nodes measured no change' } : {}),
  }
}

/** Returns the counters once the histogram is unchanged for `quietMs`, so that the previous run's unsubscriptions are not measured. */
async function settledCounts(cluster: Cluster): Promise<SpreadCounts> {
  let counts = await cluster.counts()
  for (;;) {
    await sleep(quietMs)
    const next = await cluster.counts()
    if (next.counts.every((count, index) => count === counts.counts[index])) return next
    counts = next
  }
}

/** Returns the upper bound of the bucket that contains the percentile. */
function percentileOf(bounds: readonly number[], counts: readonly number[], percentile: number): number {
  const wanted = (counts.reduce((sum, count) => sum + count, 0) * percentile) / 100
  let seen = 0
  for (const [index, count] of counts.entries()) {
    seen += count
    if (seen >= wanted) return bounds[index] ?? Number.NaN
  }
  return Number.NaN
}

async function measureMisses(context: RunContext): Promise<Measurement> {
  const cluster = await startNodes(context, 1)
  await cluster.spread({ prefix: 'warm-up', barrier: 'local', probesAfterMs: [0, settledMs] })
  const local = await cluster.spread({
    prefix: 'local',
    barrier: 'local',
    probesAfterMs: [0, settledMs],
  })
  const quorum = await cluster.spread({ prefix: 'quorum', barrier: 'quorum', probesAfterMs: [0] })
  const all = await cluster.spread({ prefix: 'all', barrier: 'all', probesAfterMs: [0] })
  const missedAtAll = all.probes[0]?.missed ?? Number.NaN
  return {
    metrics: {
      missedSettled: shareOf(local, 1),
      missedLocal: shareOf(local, 0),
      missedQuorum: shareOf(quorum, 0),
      missedAll: shareOf(all, 0),
      missedSettledCount: local.probes[1]?.missed ?? Number.NaN,
      missedAllCount: missedAtAll,
      probes: all.probes[0]?.sent ?? 0,
      refused: quorum.refused + all.refused,
    },
    ...(missedAtAll === 0
      ? {}
      : { fault: `${missedAtAll} messages were missed after a SUBACK with barrier all` }),
  }
}

function shareOf({ probes }: SpreadResult, place: number): number {
  const { sent = 0, missed = 0 } = probes[place] ?? {}
  return (100 * missed) / sent
}

const changesMade = `${changesPerSecond} new subscriptions per second, round-robin over the nodes, every fourth with a wildcard`
const cluster = `${nodeCount} complete nodes in one process; ${changesMade}`
const judged =
  'time until a change is applied on all nodes, from their own histogram (bucket bounds), then from SUBSCRIBE to ' +
  'SUBACK with barrier all'

const spreadMetrics: Scenario['metrics'] = [
  { key: 'spreadP99', title: 'p99 (bucket)', unit: 'ms', better: 'lower' },
  { key: 'spreadP50', title: 'p50 (bucket)', unit: 'ms', better: 'lower' },
  { key: 'spreadMax', title: 'max (bucket)', unit: 'ms', better: 'lower' },
  { key: 'batches', title: 'batches', unit: '' },
  { key: 'subackP50', title: 'SUBACK at all: p50', unit: 'ms', better: 'lower' },
  { key: 'subackP99', title: 'p99', unit: 'ms', better: 'lower' },
  { key: 'subackMax', title: 'max', unit: 'ms', better: 'lower' },
  { key: 'refused', title: 'refused', unit: '' },
  { key: 'brokerCores', title: 'nodes', unit: 'cores' },
  { key: 'changeCpu', title: 'CPU per change and node', unit: 'ms', better: 'lower' },
]

/** Scenarios for subscription propagation latency and the messages missed meanwhile. */
export const spreadScenarios: readonly Scenario[] = [
  {
    id: 'mesh-spread',
    group: 'mesh',
    title: 'Subscription propagation',
    description: `${cluster}; ${judged}`,
    metrics: spreadMetrics,
    budgets: [
      { kind: 'at-most', value: 30 },
      { kind: 'at-most', metric: 'changeCpu', value: 0.5 },
    ],
    against: 'own',
    contestant: `${nodeCount} nodes`,
    measure: async context => await measureSpread(context, 1),
  },
  {
    id: 'mesh-spread-processes',
    group: 'mesh',
    title: 'Subscription propagation, nodes in four processes',
    description: `${nodeCount} complete nodes, five in a process, on one etcd, all on both cores; ${changesMade}; ${judged}`,
    metrics: spreadMetrics,
    budgets: [{ kind: 'at-most', value: 30 }],
    against: 'etcd',
    contestant: `${nodeCount} nodes`,
    measure: async context => await measureSpread(context, 4),
  },
  {
    id: 'mesh-misses',
    group: 'mesh',
    title: 'Messages missed by new subscriptions',
    description:
      `${cluster}; after each SUBACK one message at each of the other nodes: immediately with barrier local, ` +
      `quorum and all, and ${settledMs} ms later with local; a miss with barrier all fails the run`,
    metrics: [
      { key: 'missedSettled', title: `missed ${settledMs} ms later`, unit: '%', better: 'lower' },
      { key: 'missedLocal', title: 'at once: local', unit: '%', better: 'lower' },
      { key: 'missedQuorum', title: 'quorum', unit: '%', better: 'lower' },
      { key: 'missedAll', title: 'all', unit: '%', better: 'lower' },
      { key: 'probes', title: 'messages each', unit: '' },
      { key: 'refused', title: 'refused', unit: '' },
    ],
    budgets: [{ kind: 'at-most', value: 0.01 }],
    against: 'own',
    contestant: `${nodeCount} nodes`,
    measure: measureMisses,
  },
]

import { setTimeout as sleep } from 'node:timers/promises'
import { startHelper } from '../../bench/helper-process.ts'
import type { LatencySummary } from '../../bench/load/latency-recorder.ts'
import { startLoad } from '../../bench/load-generator.ts'
import type { SpreadApi } from '../../bench/mesh/spread-process.ts'
import { median } from '../../bench/report/statistics.ts'
import { type Scope, scoped } from '../../bench/scope.ts'
import { siblingScript } from '../../bench/sibling-script.ts'
import type { Constants } from '../constants/constants.ts'
import { costsOf, type PointResult, type PointSettings } from '../convergence/point.ts'
import { parseScenario, pointsOf } from '../convergence/scenario.ts'
import { sweep } from '../convergence/sweep.ts'
import { waitForCensus } from '../../bench/mesh/wait-for-census.ts'
import type { Comparison, Tolerance } from './comparison.ts'
import { repeated, type Lab } from './lab.ts'
import type { Reading } from './reading.ts'

interface GossipCase {
  readonly nodes: number
  readonly changesPerSecond: number
  readonly compared: readonly (keyof GossipFigures)[]
}

interface GossipFigures {
  readonly p50: number
  readonly p95: number
  readonly cores: number
}

const SIZES = [5, 20] as const
/**
 * The measurement windows. The higher rate runs first, because cold code would dominate a run with few changes. At
 * `Lab.size` 1 the first window has 200 changes, so one brief stall of the machine can distort P99 but hardly P95.
 */
const WINDOWS = [
  { changesPerSecond: 20, forMs: 10_000, compared: ['p50', 'p95', 'cores'] },
  { changesPerSecond: 5, forMs: 10_000, compared: ['p50', 'cores'] },
] as const

/**
 * Time to wait after the warm-up: a busy process collects its garbage a few seconds later, which costs as much as several
 * seconds of changes.
 */
const SETTLE_MS = 8000

/** Allowed model error. The per-change CPU cost is fitted to one rate (`readChanges`); at lower rates, cold caches raise the real cost. */
export const TOLERANCES: Readonly<Record<keyof GossipFigures, Tolerance>> = {
  p50: { better: 0.4, worse: 1, floor: 1 },
  p95: { better: 0.4, worse: 1.5, floor: 1 },
  cores: { better: 0.5, worse: 1, floor: 0.02 },
}

/** SUBACK latency and CPU use measured on real nodes, indexed by repetition and then by position in `cases`. */
export type RealGossip = readonly (readonly GossipFigures[])[]

const cases: readonly GossipCase[] = SIZES.flatMap(nodes => WINDOWS.map(window => ({ nodes, ...window })))

/** Measures SUBACK latency (each SUBSCRIBE requests the barrier `all`) and CPU use of real nodes that share one process. */
export async function realGossip(lab: Lab): Promise<RealGossip> {
  return await repeated(lab, async round => {
    const figures: GossipFigures[] = []
    for (const nodes of SIZES) {
      lab.progress(`gossip: ${nodes} real nodes, run ${round + 1} of ${lab.repetitions}`)
      figures.push(...(await scoped(lab, scope => realFigures(scope, nodes))))
    }
    return figures
  })
}

/** Index in `cases` of the run to which `gossip.pauseMsPerNode` and `gossip.cpuUsPerChange` are fitted. */
const FITTED = cases.findIndex(({ nodes, changesPerSecond }) => nodes === 5 && changesPerSecond === 20)

/**
 * Derives the length of a process pause, per node, from the gap between P50 and P95 latency. A pause is twice that gap,
 * because an event that arrives during a pause waits for half of it on average.
 */
export function readPauses(real: RealGossip): Reading {
  const { nodes, changesPerSecond } = cases[FITTED] as GossipCase
  return {
    name: 'gossip.pauseMsPerNode',
    runs: real.map(figures => {
      const { p50, p95 } = figures[FITTED] as GossipFigures
      return (2 * (p95 - p50)) / nodes
    }),
    how:
      `twice the gap between P50 and P95 of subscriptions on ${nodes} real nodes at ${changesPerSecond} changes/s, ` +
      'per node',
  }
}

/** Derives the CPU cost per subscription change and node: CPU time of the real run `FITTED`, minus that of a model without this cost. */
export async function readChanges(lab: Lab, constants: Constants, real: RealGossip): Promise<Reading> {
  lab.progress('gossip: simulated nodes without the per-change cost')
  const fitted = cases[FITTED] as GossipCase
  const [model] = await sweep([pointOf(fitted)], {
    costs: { ...costsOf(constants), gossipChangeMs: 0 },
    threads: 2,
    onProgress: () => {},
    signal: lab.signal,
  })
  const { cores } = figuresOf(model)
  const { nodes, changesPerSecond } = fitted
  return {
    name: 'gossip.cpuUsPerChange',
    runs: real.map(figures => {
      const rest = (figures[FITTED]?.cores ?? Number.NaN) - cores
      return Math.max(1, (1e6 * rest) / (nodes * changesPerSecond))
    }),
    how: `CPU time of ${nodes} real nodes at ${changesPerSecond} changes/s in excess of the model without this cost`,
  }
}

/** Compares real nodes with the same number of simulated nodes on one core. */
export async function compareGossip(lab: Lab, constants: Constants, real: RealGossip): Promise<Comparison[]> {
  lab.progress('gossip: simulated nodes')
  const models = await sweep(cases.map(pointOf), {
    costs: costsOf(constants),
    threads: 2,
    onProgress: () => {},
    signal: lab.signal,
  })
  const comparisons: Comparison[] = []
  for (const [index, { nodes, changesPerSecond, compared }] of cases.entries()) {
    const model = figuresOf(models[index])
    const what = `SUBACK with barrier all, ${nodes} nodes, ${changesPerSecond} changes/s`
    for (const figure of compared) {
      comparisons.push({
        subject: 'gossip',
        what: figure === 'cores' ? `the same: cores of all nodes` : `${what}: ${figure}`,
        unit: figure === 'cores' ? 'cores' : 'ms',
        model: model[figure],
        real: median(real.map(figures => figures[index]?.[figure] ?? Number.NaN)),
        tolerance: TOLERANCES[figure],
      })
    }
  }
  return comparisons
}

/** Measures a real cluster at each rate in `WINDOWS`. */
async function realFigures(lab: Lab & Scope, nodes: number): Promise<GossipFigures[]> {
  const script = siblingScript(import.meta.url, '../../bench/mesh/spread-process')
  // Not pinned: helper threads, such as the garbage collector's, would compete with the nodes' thread.
  const cluster = startHelper<SpreadApi>(lab, 'unpinned', script, [lab.directory, nodes, 0, nodes - 1])
  const load = startLoad(lab)
  const ports = await cluster.call('ports')
  await waitForCensus(lab, await cluster.call('adminUrls'))
  const spread = (prefix: string, changesPerSecond: number, measureMs: number) =>
    load.call(
      'spread',
      { prefix, barrier: 'all', changesPerSecond, probesAfterMs: [] },
      { ports },
      { warmupMs: 0, measureMs },
    )
  const closed = async (): Promise<void> => {
    await load.call('spread-close')
    // Disconnecting removes the clients' subscriptions; wait for those changes to propagate.
    await sleep(1000)
  }
  // Warm up, so that cold code is not measured.
  await spread('warm-up', 20, 2000)
  await closed()
  await sleep(SETTLE_MS)
  const figures: GossipFigures[] = []
  for (const { changesPerSecond, forMs } of WINDOWS) {
    const before = await cluster.call('counts')
    const startMs = performance.now()
    const { suback } = await spread(`rate-${changesPerSecond}`, changesPerSecond, lab.size * forMs)
    const seconds = (performance.now() - startMs) / 1000
    const cpuSeconds = (await cluster.call('counts')).cpuSeconds - before.cpuSeconds
    await closed()
    figures.push({ p50: suback.p50Ms, p95: at95(suback), cores: cpuSeconds / seconds })
  }
  return figures
}

function at95({ curve }: LatencySummary): number {
  return curve.find(([percent]) => percent === 95)?.[1] ?? Number.NaN
}

/** Extracts SUBACK latency and CPU use from a simulated run. Latencies are NaN if it failed, or if every `all` barrier timed out. */
function figuresOf(result: PointResult | undefined): GossipFigures {
  if (result?.fault !== undefined || result === undefined || result.suback.all.count === 0)
    return { p50: Number.NaN, p95: Number.NaN, cores: result?.cpu.mean ?? Number.NaN }
  return { p50: result.suback.all.p50, p95: result.suback.all.p95, cores: result.cpu.mean }
}

/** Returns simulation settings that match the real run: all nodes on one core, evenly spaced changes and no initial filters. */
function pointOf({ nodes, changesPerSecond }: GossipCase): PointSettings {
  const scenario = parseScenario({
    seed: 1,
    seconds: 60,
    nodes,
    nodesPerCore: nodes,
    changesPerSecond,
    profile: 'this-machine',
    arrivals: 'even',
    filtersPerNode: 0,
  })
  const [point] = 'seed' in scenario ? pointsOf(scenario) : []
  if (point === undefined) throw new Error(`invalid scenario: ${JSON.stringify(scenario)}`)
  return point
}

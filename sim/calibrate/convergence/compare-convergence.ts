/** Compares `sim convergence` with broker processes. No constant is fitted to these measurements. */
import { availableParallelism } from 'node:os'
import { pathToFileURL } from 'node:url'
import { median, medians } from '../../../bench/report/statistics.ts'
import { siblingScript } from '../../../bench/sibling-script.ts'
import type { Constants } from '../../constants/constants.ts'
import { costsOf, type Percentiles, type PointResult, type PointSettings } from '../../convergence/point.ts'
import { parseScenario, runsOf } from '../../convergence/scenario.ts'
import type { PointRequest } from '../../convergence/sweep.ts'
import { SimulationPool } from '../../world/simulation-pool.ts'
import { TOLERANCES } from '../compare-gossip.ts'
import type { Comparison } from '../comparison.ts'
import type { Lab } from '../lab.ts'
import { FILTERS_PER_MEMBER, type ObservedLoad } from './observer.ts'
import {
  caseName,
  type ClusterShape,
  realConvergence,
  type RealConvergence,
  WARM_UP_SHARE,
} from './real-convergence.ts'

export interface ConvergenceCase extends RealConvergence {
  /** Percentiles of the simulated convergence time, each the median of the seeds. */
  readonly simulated: Partial<Percentiles>
  readonly simulatedRelayFrames: number
}

const QUIET = { changesPerSecond: 20, samplesPerSecond: 20, seconds: 20 }
/** At this rate, deltas bypass gossipsub and acknowledgements are batched. */
const BUSY = { changesPerSecond: 300, samplesPerSecond: 20, seconds: 15 }
/** The clusters are small enough to share two cores with etcd and the clients. */
const CLUSTERS: readonly (readonly [ClusterShape, readonly ObservedLoad[]])[] = [
  [{ mode: 'gossip', machines: 4, workers: 1 }, [QUIET, BUSY]],
  [{ mode: 'etcd', machines: 4, workers: 1 }, [QUIET, BUSY]],
  // A relayed change takes longer, and so needs more probes.
  [{ mode: 'gossip', machines: 2, workers: 3 }, [{ ...BUSY, samplesPerSecond: 10, seconds: 20 }]],
]
const SEEDS = 3

/** Measures every case once, and then simulates it. */
export async function measureConvergence(lab: Lab, constants: Constants): Promise<ConvergenceCase[]> {
  const measured: RealConvergence[] = []
  for (const [shape, loads] of CLUSTERS) {
    const sized = loads.map(load => ({ ...load, seconds: lab.size * load.seconds }))
    measured.push(...(await realConvergence(lab, shape, sized)))
  }
  return await simulateCases(lab, constants, measured)
}

export async function simulateCases(
  { progress, signal }: Lab,
  constants: Constants,
  measured: readonly RealConvergence[],
): Promise<ConvergenceCase[]> {
  progress('convergence: simulated nodes')
  signal.throwIfAborted()
  const script = pathToFileURL(siblingScript(import.meta.url, './model-thread'))
  const pool = new SimulationPool<PointRequest, PointResult>(script, 2, signal)
  const costs = costsOf(constants)
  const simulate = async (real: RealConvergence): Promise<ConvergenceCase> => {
    const runs = await Promise.all(settingsOf(real).map(settings => pool.run({ settings, costs })))
    const formed = runs.filter(({ fault }) => fault === undefined)
    return {
      ...real,
      simulated: medians(formed.map(({ everywhere }) => ({ ...everywhere }))),
      simulatedRelayFrames: median(formed.map(({ stream }) => stream.relayed)),
    }
  }
  try {
    return await Promise.all(measured.map(simulate))
  } finally {
    await pool.close()
  }
}

/** A case has a few hundred samples, which are too few for a verdict on p99. */
export function compareConvergence(cases: readonly ConvergenceCase[]): Comparison[] {
  return cases.flatMap(each =>
    (['p50', 'p95'] as const).map(percentile => ({
      subject: 'convergence',
      what: `convergence, ${caseName(each)}: ${percentile}`,
      unit: 'ms',
      model: each.simulated[percentile] ?? Number.NaN,
      real: each.sent[percentile],
      tolerance: TOLERANCES[percentile],
    })),
  )
}

function settingsOf({
  mode,
  machines,
  workers,
  changesPerSecond,
  seconds,
}: RealConvergence): readonly PointSettings[] {
  const scenario = parseScenario({
    mode,
    nodes: machines,
    nodeWorkers: workers,
    nodesPerCore: Math.ceil((machines * workers) / availableParallelism()),
    profile: 'this-machine',
    filtersPerNode: FILTERS_PER_MEMBER,
    changesPerSecond,
    seconds,
    warmUpSeconds: WARM_UP_SHARE * seconds,
    seeds: SEEDS,
  })
  if (!('seed' in scenario)) throw new Error(`invalid scenario: ${JSON.stringify(scenario)}`)
  return runsOf(scenario)
}

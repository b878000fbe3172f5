/**
 * Implements `grapevine sim capacity` and returns the result for the CLI to print.
 *
 * The result depends only on the plan, the constants and the built structures. Timings and heap sizes vary between runs
 * and are kept separately.
 */
import { GrapevineError } from '../../core/errors.ts'
import type { Constants } from '../constants/constants.ts'
import { buildInThreads } from './build-in-threads.ts'
import { buildPlan } from './build-plan.ts'
import type { BuildResult, FilterResult, LocalResult, RemoteResult } from './build-result.ts'
import { nodeSubscriptions, type CapacityPlan } from './capacity-plan.ts'
import { storeFigures, type StoreFigures } from './coordination-load.ts'
import { expectedStructures, probesPerMessage, type Structures } from './node-load.ts'
import { requiredSettings, type RequiredSetting } from './required-settings.ts'
import {
  claimsLimit,
  clientsWhenFull,
  exceeded,
  loadOf,
  retainedRateMax,
  type Load,
  type Resource,
} from './resources.ts'
import { sizingOf, type Sizing } from './sizing.ts'
import { verdictOf, type Verdict } from './verdict.ts'

export interface CapacityResult {
  readonly verdict: Verdict
  readonly plan: CapacityPlan
  /** False if the run was interrupted before everything was built. */
  readonly isComplete: boolean
  readonly remote: Omit<RemoteResult, 'measured'> | undefined
  readonly local: Omit<LocalResult, 'measured'> | undefined
  readonly filters: readonly Omit<FilterResult, 'measured'>[]
  readonly store: StoreFigures
  /** The estimated resource use at the workload's client count, then at each of the plan's `sizes`. */
  readonly loads: readonly Load[]
  /** For each client count in `loads`, the names of the resources that exceed their limit, worst first. */
  readonly walls: readonly { readonly clients: number; readonly beyond: readonly string[] }[]
  /** The client count at which each resource is exhausted, other parameters unchanged; null if that is beyond about 10^12. */
  readonly fullAt: readonly { readonly resource: string; readonly clients: number | null }[]
  /** The most retained updates per second in the cluster: beside the workload's other messages, and without them. */
  readonly retainedRateMax: { readonly loaded: number; readonly alone: number }
  readonly settings: readonly RequiredSetting[]
  readonly sizing: Sizing
}

/** Measurements specific to this run and machine. */
export interface CapacityMeasurements {
  readonly remote: RemoteResult['measured'] | undefined
  readonly local: LocalResult['measured'] | undefined
  readonly filters: readonly FilterResult['measured'][]
}

export interface CapacityRun {
  readonly result: CapacityResult
  readonly measured: CapacityMeasurements
}

export interface CapacityOptions {
  readonly constants: Constants
  readonly memoryMaxBytes: number
  readonly onProgress: (share: number) => void
  readonly signal: AbortSignal
}

/** Throws CONFIG_INVALID before building anything if the run would need more memory than allowed. */
export async function runCapacity(plan: CapacityPlan, options: CapacityOptions): Promise<CapacityRun> {
  const { constants, memoryMaxBytes, onProgress, signal } = options
  const { threads, bytes } = buildPlan(plan, constants)
  if (bytes > memoryMaxBytes) {
    throw new GrapevineError(
      'CONFIG_INVALID',
      `the run needs about ${gigabytes(bytes)} of memory but may use only ${gigabytes(memoryMaxBytes)}; build ` +
        'less (--local-sample 0.1, fewer --sizes or --clients), run it on a larger machine, or allow more with ' +
        '--memory-max',
    )
  }
  const [first = [], second = []] = await buildInThreads(threads, onProgress, signal)
  const built = [...first, ...second].filter(result => result !== undefined)
  return assemble(plan, constants, built, built.length === first.length + second.length)
}

/** Derives the capacity result from the built structures. */
export function assemble(
  plan: CapacityPlan,
  constants: Constants,
  built: readonly BuildResult[],
  isComplete: boolean,
): CapacityRun {
  const remote = built.find(result => result.kind === 'remote')
  const local = built.find(result => result.kind === 'local')
  const filters = built.filter(result => result.kind === 'filter')
  const load = loadOf(plan, constants, remote && builtStructures(plan, remote))
  const loads = [
    load,
    ...plan.sizes.map(clients => {
      const at = { ...plan, workload: { ...plan.workload, clients } }
      const expected = expectedStructures(at.workload)
      const { hashedFilters } = nodeSubscriptions(at.workload)
      const filter = filters.find(({ exactFilters }) => exactFilters === hashedFilters)
      return loadOf(at, constants, filter && withFilter(at, expected, filter))
    }),
  ]
  const result: CapacityResult = {
    verdict: verdictOf(plan, load, constants),
    plan,
    isComplete,
    remote: remote && withoutMeasured(remote),
    local: local && withoutMeasured(local),
    filters: filters.map(withoutMeasured),
    store: storeFigures(plan.workload, claimsLimit(plan, constants)),
    loads,
    walls: loads.map(({ clients, resources }) => ({
      clients,
      beyond: exceeded(resources).map(({ name }) => name),
    })),
    fullAt: fullAt(plan, constants, load.resources),
    retainedRateMax: {
      loaded: retainedRateMax(plan, constants),
      alone: retainedRateMax(
        { ...plan, workload: { ...plan.workload, publishesPerMinute: 0, durablePerSecond: 0 } },
        constants,
      ),
    },
    settings: requiredSettings(plan, load),
    sizing: sizingOf(plan, constants),
  }
  const measured = {
    remote: remote?.measured,
    local: local?.measured,
    filters: filters.map(filter => filter.measured),
  }
  return { result, measured }
}

/** Returns the client count at which each resource is exhausted, in the order of `resources`. */
function fullAt(
  plan: CapacityPlan,
  constants: Constants,
  resources: readonly Resource[],
): CapacityResult['fullAt'] {
  const found = clientsWhenFull(plan, constants)
  return resources.map(({ name }) => {
    const clients = found.get(name) ?? Infinity
    return { resource: name, clients: Number.isFinite(clients) ? clients : null }
  })
}

function builtStructures({ workload }: CapacityPlan, remote: RemoteResult): Structures {
  const { exactFilters, bits, tableBytes, patterns, patternsOfNodes, wasted, strays } = remote
  return {
    ...expectedStructures(workload),
    basis: 'built',
    exactFiltersPerNode: exactFilters,
    bits,
    tableBytes,
    patterns,
    patternsOfNodes,
    wastedPerMessage: wasted / strays,
  }
}

function withFilter({ workload }: CapacityPlan, expected: Structures, filter: FilterResult): Structures {
  const { bits, wasted, strays } = filter
  return {
    ...expected,
    basis: 'filter built',
    bits,
    wastedPerMessage: (probesPerMessage(workload) * wasted) / strays,
  }
}

function withoutMeasured<T extends BuildResult>({ measured: _, ...rest }: T): Omit<T, 'measured'> {
  return rest
}

function gigabytes(bytes: number): string {
  return `${(bytes / 1e9).toFixed(1)} GB`
}

/** Returns the output of `sim capacity --json`, which is identical for complete runs with the same seed, plan and constants. */
export function capacityJson({ result }: CapacityRun, { values }: Constants): object {
  const costs = Object.entries(values).map(([name, { value, origin }]) => [name, { value, origin }])
  return { command: 'sim capacity', ...result, constants: Object.fromEntries(costs) as object }
}

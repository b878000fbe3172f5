/** Finds the worker count and the machine size that a workload needs. */
import { limits } from '../../core/limits.ts'
import type { Constants } from '../constants/constants.ts'
import { ofMembers, workloadParameters, type CapacityPlan } from './capacity-plan.ts'
import type { ReconnectProfile } from './coordination-load.ts'
import type { CpuUse } from './node-cpu.ts'
import { expectedStructures, nodeMemory, sumOf } from './node-load.ts'
import { largestUse, profileLoad } from './profile-load.ts'

/** The profiles that a cluster behind sticky load balancers must sustain. */
const SIZED_PROFILES: readonly ReconnectProfile[] = ['sticky', 'loss', 'return']
/** Within this factor of the least load on a main thread, more workers cost more than they relieve. */
const NEAR_LEAST = 1.1

/** The needs of one machine. CPU figures are the upper ends of their ranges, in the most demanding profile. */
export interface MachineSize {
  readonly workers: number
  readonly cores: number
  /** Of the busiest worker. Above 1, more cores do not help. */
  readonly mainThread: number
  readonly compactionThread: number
  readonly memoryBytes: number
  readonly profile: ReconnectProfile
  readonly largestCost: CpuUse
  /** True if both threads, the cores and the memory are all within the plan's limits. */
  readonly fits: boolean
}

export interface Sizing {
  /** The fewest workers whose main threads suffice, because each worker adds work. If none do, the fewest near the least load. */
  readonly recommended: MachineSize
  /** One for each supported worker count, ascending. */
  readonly candidates: readonly MachineSize[]
}

export function sizingOf(plan: CapacityPlan, constants: Constants): Sizing {
  const supported = Math.floor(Math.min(limits.membersMax, plan.asked.clients) / plan.asked.nodes)
  const length = Math.max(1, Math.min(supported, workloadParameters.workers.to))
  const candidates = Array.from({ length }, (_, index) => machineSize(plan, index + 1, constants))
  const least = Math.min(...candidates.map(({ mainThread }) => mainThread))
  const mainThreadMax = least <= 1 ? 1 : NEAR_LEAST * least
  const fallback = candidates.find(({ mainThread }) => mainThread <= mainThreadMax) as MachineSize
  return { recommended: candidates.find(({ fits }) => fits) ?? fallback, candidates }
}

function machineSize(given: CapacityPlan, workers: number, constants: Constants): MachineSize {
  const asked = { ...given.asked, workers }
  const plan = { ...given, asked, workload: ofMembers(asked) }
  const structures = expectedStructures(plan.workload)
  const loads = SIZED_PROFILES.map(profile => profileLoad(plan, profile, structures, constants))
  const worst = loads.reduce((most, load) => (load.cores.high > most.cores.high ? load : most))
  const cores = workers * worst.cores.high
  const mainThread = Math.max(...loads.map(load => load.mainThread.high))
  const compactionThread = Math.max(...loads.map(load => load.compactionThread.high))
  const memoryBytes = workers * sumOf(nodeMemory(plan, structures, constants))
  const { coresPerNode, memoryPerNodeGb } = plan.limits
  const fits =
    Math.max(mainThread, compactionThread) <= 1 &&
    cores <= coresPerNode &&
    memoryBytes <= memoryPerNodeGb * 1e9
  return {
    workers,
    cores,
    mainThread,
    compactionThread,
    memoryBytes,
    profile: worst.profile,
    largestCost: largestUse(worst.processor),
    fits,
  }
}

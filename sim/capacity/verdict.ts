/** Decides whether a workload fits its machines. This is calculation only, so it needs no built structures. */
import type { Constants } from '../constants/constants.ts'
import type { CapacityPlan } from './capacity-plan.ts'
import { cpuRange } from './node-cpu.ts'
import { requiredSettings, settingsYaml } from './required-settings.ts'
import { exceeded, isSized, type Load } from './resources.ts'
import { exceededNames, sustains } from './sizing.ts'
import { stormDuration } from './storm-duration.ts'

const ETCD_MEMBERS = 3
/** For compaction, snapshots and the operating system, which the model of etcd's CPU use omits. */
const ETCD_SPARE_CORES = 1

export interface Verdict {
  /** `slow-storm`: everything fits, except that a reconnect storm takes longer than the plan's `stormMinutes`. */
  readonly outcome: 'fits' | 'slow-storm' | 'does-not-fit'
  /**
   * The names of the exceeded resources that decide the outcome, worst first, then the keys of the settings that cannot be raised far
   * enough.
   */
  readonly exceeded: readonly string[]
  /** The resources that would be exceeded if reconnecting clients reached random machines. */
  readonly exceededWithoutAffinity: readonly string[]
  /** `minutesMax` and `limitedBy` include the CPU margin. Null if the workload does not fit. */
  readonly storm: {
    readonly minutes: number
    readonly minutesMax: number
    readonly limitedBy: string | null
  } | null
  /** The size of each member. Null for a single node, which needs no etcd. */
  readonly etcd: { readonly members: number; readonly cores: number; readonly memoryGb: number } | null
  /** Empty if the defaults suffice. */
  readonly settingsYaml: string
}

export function verdictOf(plan: CapacityPlan, load: Load, constants: Constants): Verdict {
  const names = exceededNames(plan, load)
  const isSustained = sustains(plan, load)
  return {
    outcome: names.length === 0 ? 'fits' : isSustained ? 'slow-storm' : 'does-not-fit',
    exceeded: names,
    exceededWithoutAffinity: exceeded(load.resources.filter(each => !isSized(each))).map(({ name }) => name),
    storm: isSustained ? stormOf(plan, constants) : null,
    etcd: plan.asked.nodes === 1 ? null : etcdOf(plan, load),
    settingsYaml: settingsYaml(requiredSettings(plan, load)),
  }
}

function stormOf(plan: CapacityPlan, constants: Constants): Verdict['storm'] {
  const { minutes: minutesMax, limitedBy } = stormDuration(plan, constants, 'high')
  return { minutes: stormDuration(plan, constants, 'estimate').minutes, minutesMax, limitedBy }
}

function etcdOf({ limits }: CapacityPlan, { profiles }: Load): Verdict['etcd'] {
  const cores = Math.max(...profiles.filter(isSized).map(({ coordination }) => coordination.cores))
  return {
    members: ETCD_MEMBERS,
    cores: Math.ceil(cpuRange(cores).high + ETCD_SPARE_CORES),
    memoryGb: limits.etcdMemoryGb,
  }
}

/** Estimates how long all clients take to reconnect. Nodes admit clients only as fast as they can serve them, so a shortage costs time. */
import type { Constants } from '../constants/constants.ts'
import { workloadParameters, type CapacityPlan } from './capacity-plan.ts'
import { CPU_MARGIN } from './node-cpu.ts'
import { bisected, exceeded, loadOf, type Resource } from './resources.ts'

/** Shorter storms depend on the clients' retry delays, which the model does not know. */
const STORM_MINUTES_MIN = 1

export interface StormDuration {
  readonly minutes: number
  /** The name of the resource that prevents a shorter storm; null if the storm takes at most `STORM_MINUTES_MIN`. */
  readonly limitedBy: string | null
}

/** True if exceeding the resource only prolongs a storm. A lack of space does not pass with time. */
export function pacesStorm({ profile, unit }: Resource): boolean {
  return profile === 'return' && unit !== 'bytes'
}

/** Returns the shortest storm during which the cluster still serves its usual traffic. `cpu` selects the point of the CPU range. */
export function stormDuration(
  plan: CapacityPlan,
  constants: Constants,
  cpu: 'estimate' | 'high',
): StormDuration {
  const bottleneckAt = (minutes: number): string | undefined => {
    const workload = { ...plan.workload, stormMinutes: minutes }
    const resources = loadOf({ ...plan, workload }, constants).resources.filter(pacesStorm)
    return exceeded(cpu === 'high' ? resources : resources.map(withoutMargin))[0]?.name
  }
  const isEnough = (minutes: number): boolean => bottleneckAt(minutes) === undefined
  const target = plan.workload.stormMinutes
  const shortest = Math.min(target, STORM_MINUTES_MIN)
  // Batching makes the load not quite monotonic, so search on the side of the target that agrees with the verdict.
  const [low, high] = isEnough(target) ? [shortest, target] : [target, workloadParameters.stormMinutes.to]
  if (isEnough(low)) return { minutes: low, limitedBy: null }
  const minutes = bisected(low, high, isEnough)
  return { minutes, limitedBy: bottleneckAt(0.99 * minutes) ?? bottleneckAt(low)! }
}

export function withoutMargin(resource: Resource): Resource {
  const isCpu = resource.unit === 'cores' || resource.unit === 'thread'
  return isCpu ? { ...resource, use: resource.use / (1 + CPU_MARGIN) } : resource
}

import type { Random } from '../../../core/ports/random.ts'
import type { SimNode } from '../../world/sim-node.ts'
import type { World } from '../../world/world.ts'

export interface MachineFaultContext {
  readonly world: World
  /** The node that the plan chose. */
  readonly node: SimNode
  readonly durationMs: number
  /** A generator for this fault alone. */
  readonly random: Random
  /** True if the cluster must currently survive the loss of the node's data: it has an in-sync replica, and no other data is at risk. */
  readonly mayLoseData: () => boolean
  /** Reports that the node's disk lost data, so that no other fault destroys data until the node has been failed over. */
  readonly expectFailover: () => void
}

/** A kind of fault that `--machine-faults` or `--disk-faults` adds. */
export interface MachineFault {
  readonly name: string
  /** Printed after the name in the fault plan and the timeline. */
  readonly effect: string
  /** Relative frequency; `kill` has 10. */
  readonly weight: number
  readonly durationMs: { readonly from: number; readonly to: number }
  /** True if the fault is planned only with a replication factor above 1. */
  readonly needsReplica: boolean
  /** Starts the fault and returns the function that ends it, or undefined if the fault does not apply at this time. */
  begin(context: MachineFaultContext): (() => void) | undefined
}

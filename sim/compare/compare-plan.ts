import { limitParameters, workloadParameters, type Limits, type Workload } from '../capacity/capacity-plan.ts'
import { sizedPlan } from '../capacity/sized-plan.ts'
import type { Constants } from '../constants/constants.ts'
import { readParameters, real, refuse, whole, type ValuesOf } from '../parameters.ts'

/** Parameters of `sim compare`, in addition to the workload and limits of `sim capacity`. */
export const compareParameters = {
  seed: whole(1, 0, 2 ** 32 - 1, 'random seed of the simulations'),
  replicas: whole(3, 1, 9, 'members of etcd or its equivalent; also the replication factor'),
  roundTripMs: real(0.5, 0.01, 10_000, 'round trip time between two machines, ms'),
  syncMs: real(
    1,
    0.001,
    1_000,
    'fsync latency in the custom Raft and hashing models, ms; the etcd figures already include it',
  ),
  spreadNodes: whole(20, 2, 50, 'nodes in the propagation simulation'),
  spreadChanges: whole(200, 10, 10_000, 'mean number of subscriptions made in the propagation simulation'),
  spreadChangesPerSecond: real(
    20,
    0.1,
    10_000,
    'subscriptions per second in the propagation simulation, all nodes together',
  ),
  simulatedClaims: whole(20_000, 100, 1_000_000, 'claims simulated, at the rate of a storm'),
} as const

export interface ComparePlan {
  /** The workload as requested. */
  readonly asked: Workload
  /** `asked`, with every worker counted as a node. */
  readonly workload: Workload
  readonly limits: Limits
  readonly compare: ValuesOf<typeof compareParameters>
}

/**
 * Parses the flag values in `given`, and chooses the omitted machines as `sim capacity` does. Throws CONFIG_INVALID listing the invalid
 * values or, if all are valid, the conflicts.
 */
export function comparePlan(given: ReadonlyMap<string, string>, constants: Constants): ComparePlan {
  const faults: string[] = []
  // `sizedPlan` checks these flags too, but all invalid values belong in one error.
  readParameters({ ...workloadParameters, ...limitParameters }, given, faults)
  const compare = readParameters(compareParameters, given, faults)
  refuse('the workload', faults)
  const { asked, workload, limits } = sizedPlan(given, constants)
  if (asked.nodes === 1) refuse('the workload', ['--nodes: a comparison of clusters needs at least 2 nodes'])
  return { asked, workload, limits, compare }
}

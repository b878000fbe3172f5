import type { Outcome } from '../checkers/checker.ts'
import type { World } from '../world/world.ts'
import type { Fault } from './fault-plan.ts'
import { commonPause } from './machine-faults/common-pause.ts'
import { droppedOf, finalStateOf } from './observations.ts'

/** Time for links to recover and queues to drain after a fault ends. */
const RECOVERY_MS = 8000
/** Seconds that a clogged link may need to drain its backlog, per second for which it was clogged. */
const CLOG_BACKLOG_FACTOR = 3

/** Returns the part of the checkers' input that does not depend on the workloads. */
export function clusterOutcome(
  world: World,
  faults: readonly Fault[],
): Omit<Outcome, 'history' | 'unsettled' | 'retained' | 'ownerships'> {
  const plannedFaults = faults.map(fault => ({
    fromMs: fault.atMs,
    toMs:
      fault.atMs +
      fault.durationMs * (fault.kind === 'clogged-link' ? 1 + CLOG_BACKLOG_FACTOR : 1) +
      RECOVERY_MS,
    isCommonPause: fault.kind === 'machine' && fault.name === commonPause.name,
  }))
  return {
    uncaughtErrors: world.uncaughtErrors,
    dropped: droppedOf(world),
    storeReplacedMs: world.storeReplacedMs,
    erasedWills: world.erasedWills,
    plannedFaults,
    faultPeriods: [
      ...plannedFaults,
      // Also count observed congestion: the traffic burst after a partition can keep a clogged link busy for longer than estimated above.
      ...world.conditions.congestionPeriods.map(({ fromMs, toMs }) => ({ fromMs, toMs: toMs + RECOVERY_MS })),
      // Count peer lag as a fault: a slow network alone can cause it, and a sender then avoids that peer's shared-subscription members.
      ...world.peerLagTimesMs.map(atMs => ({ fromMs: atMs, toMs: atMs + RECOVERY_MS })),
    ],
    incarnations: world.incarnations,
    renewals: world.renewals,
    servedDamaged: world.servedDamaged,
    nodes: world.nodes.map(node => finalStateOf(world, node)),
    starts: world.starts,
    permanentEnds: world.permanentEnds,
    clockAheadMs: clockAheadOf(faults),
    downtimeErrorMs: world.downtimeErrorMs,
    lateTails: world.lateTails.all,
    interruptedTails: world.interruptedTails.all,
    incompleteTails: world.incompleteTails.all,
    repairsMs: world.repairsMs,
    endMs: world.clock.now(),
  }
}

/** Returns the largest clock jump in either direction: one clock behind is equivalent to the others being ahead. */
export function clockAheadOf(faults: readonly Fault[]): number {
  return Math.max(0, ...faults.map(fault => (fault.kind === 'clock-jump' ? Math.abs(fault.byMs) : 0)))
}

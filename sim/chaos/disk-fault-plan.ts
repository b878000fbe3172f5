/** Plans the faults of `--disk-faults`. They have their own generator, so they do not change a seed's other faults. */
import type { World } from '../world/world.ts'
import { RECOVERY_DEADLINE_MS } from '../checkers/availability.ts'
import type { Span } from '../checkers/checker.ts'
import type { Fault } from './fault-plan.ts'
import { criticalSpace, diskFaults } from './machine-faults/disk-faults.ts'

/** `only`: a run has no other faults. `mixed`: disk faults are added to the seed's usual faults. */
export type DiskFaultMode = 'only' | 'mixed'

/** The time before each fault in which all machines are healthy. */
const HEALTHY_MS = { from: 4000, to: 10_000 }

/**
 * Returns an outbox limit that the workload reaches within seconds, for two in five seeds. Those have only `critical-space` faults,
 * because a full outbox for a node that is down drops messages by design.
 */
export function smallOutboxOf(seed: number, mode: DiskFaultMode | undefined): number | undefined {
  return mode === 'only' && seed % 5 < 2 ? 200 : undefined
}

/** Returns faults that begin within the span, each after the cluster must have recovered from the previous one. */
export function planDiskFaults(world: World, { fromMs, toMs }: Span): Fault[] {
  const random = world.random('disk faults')
  const between = ({ from, to }: { from: number; to: number }): number =>
    from + random.fraction() * (to - from)
  const kinds = world.outboxMessagesMax === undefined ? diskFaults : [criticalSpace]
  const lots = kinds.flatMap(kind => Array.from({ length: kind.weight }, () => kind))
  const faults: Fault[] = []
  for (let atMs = fromMs + between(HEALTHY_MS); atMs < toMs;) {
    const kind = lots[random.uint32() % lots.length]!
    const { nodeId } = world.machines[random.uint32() % world.machines.length]![0]!
    const durationMs = between(kind.durationMs)
    faults.push({ kind: 'machine', name: kind.name, node: nodeId, atMs, durationMs })
    atMs += durationMs + RECOVERY_DEADLINE_MS + between(HEALTHY_MS)
  }
  return faults
}

export function isDiskFault(fault: Fault): fault is Fault & { kind: 'machine' } {
  return fault.kind === 'machine' && diskFaults.some(({ name }) => name === fault.name)
}

/** Returns the time until which the workloads must run to show the recovery from the last disk fault, or 0 if there is none. */
export function recoveryShownAtMs(faults: readonly Fault[]): number {
  const last = faults.findLast(isDiskFault)
  return last === undefined ? 0 : last.atMs + last.durationMs + RECOVERY_DEADLINE_MS + HEALTHY_MS.from
}

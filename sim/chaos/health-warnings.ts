import { clusterWarnings } from '../../src/health/cluster-warnings.ts'
import type { HealthWarning } from '../../src/schemas/admin/health.ts'
import type { World } from '../world/world.ts'
import { SETTLE_STEP_MS } from './quiescence.ts'

const CLEARED_WITHIN_MS = 60_000
/** These report an event for an operator to look into, and do not clear by themselves. A full or hung disk alone must cause neither. */
const LASTING_KINDS: readonly string[] = ['data-damaged', 'replica-set-aside']

/** Returns the health list of each running broker, as `grapevine status` would show it there. */
export function healthLists({ nodes }: World): HealthWarning[][] {
  const brokers = nodes.flatMap(({ broker }) => broker ?? [])
  const reports = brokers.map(broker => broker.healthReport())
  return brokers.map(broker => clusterWarnings({ cluster: broker.clusterStatus(), reports }))
}

/** Waits for a settled cluster's warnings to clear, and describes those that do not. */
export async function remainingWarnings(world: World, hadOtherFaults: boolean): Promise<string[]> {
  for (let waitedMs = 0; ; waitedMs += SETTLE_STEP_MS) {
    const remaining = healthLists(world)
      .flat()
      .filter(({ kind }) => !hadOtherFaults || !LASTING_KINDS.includes(kind))
      .map(({ kind, message }) => `the warning ${kind} remains: ${message}`)
    if (remaining.length === 0 || waitedMs >= CLEARED_WITHIN_MS) return [...new Set(remaining)]
    await world.clock.advance(SETTLE_STEP_MS)
  }
}

import { clusterWarnings } from '../../src/health/cluster-warnings.ts'
import type { HealthWarning } from '../../src/schemas/admin/health.ts'
import type { World } from '../world/world.ts'
import { SETTLE_STEP_MS } from './quiescence.ts'

const CLEARED_WITHIN_MS = 60_000

/** Returns the health list of each running broker, as `grapevine status` would show it there. */
export function healthLists({ nodes }: World): HealthWarning[][] {
  const brokers = nodes.flatMap(({ broker }) => broker ?? [])
  const reports = brokers.map(broker => broker.healthReport())
  return brokers.map(broker => clusterWarnings({ cluster: broker.clusterStatus(), reports }))
}

/**
 * Waits for a settled cluster's warnings to clear, and describes those that do not. Damaged data and set-aside replicas wait for an
 * operator by design, but a full or hung disk alone must cause neither.
 */
export async function remainingWarnings(world: World, hadOtherFaults: boolean): Promise<string[]> {
  // A real node finds set-aside replicas in its data directory, which a simulated broker's report does not cover.
  const setAside = world.nodes.flatMap(({ replicaDisks }) => [...replicaDisks.setAside.keys()])
  if (!hadOtherFaults && setAside.length > 0) return [`replicas were set aside: ${setAside.join(', ')}`]
  for (let waitedMs = 0; ; waitedMs += SETTLE_STEP_MS) {
    const remaining = healthLists(world)
      .flat()
      .filter(({ kind }) => !hadOtherFaults || kind !== 'data-damaged')
      .map(({ kind, message }) => `the warning ${kind} remains: ${message}`)
    if (remaining.length === 0 || waitedMs >= CLEARED_WITHIN_MS) return [...new Set(remaining)]
    await world.clock.advance(SETTLE_STEP_MS)
  }
}

import type { History } from '../clients/history.ts'
import type { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'
import { unfinishedQueues } from './queue-watch.ts'

export const SETTLE_STEP_MS = 5000
interface SettlingWorkload {
  /** The clients that must be connected at the end. */
  readonly lasting: readonly SimClient[]
}

/** Time allowed to settle after the last fault. It exceeds the ten minutes for which the failover of a drained node is delayed. */
const SETTLE_TIMEOUT_MS = 900_000
/**
 * The cluster counts as quiescent after this long without deliveries to clients or in migrations, and with nothing reported by
 * `unsettledOf`.
 */
const SILENCE_MS = 15_000

/** Waits for the cluster to become quiescent. Returns a description of each thing that did not settle in time. */
export async function waitForQuiescence(
  world: World,
  workloads: readonly (SettlingWorkload | undefined)[],
  histories: readonly (History | undefined)[],
): Promise<readonly string[]> {
  let quietSinceMs = world.clock.now()
  let before = ''
  // A clogged link acts until its last queued message has arrived. With large messages, that is long after the fault's planned end.
  const faultsEndMs = Math.max(quietSinceMs, ...world.conditions.congestionPeriods.map(({ toMs }) => toMs))
  while (world.clock.now() < faultsEndMs + SETTLE_TIMEOUT_MS) {
    await world.clock.advance(SETTLE_STEP_MS)
    const deliveries = histories.reduce((sum, history) => sum + (history?.deliveries.length ?? 0), 0)
    const progress = [deliveries, ...tailPositions(world)].join()
    if (progress !== before || unsettledOf(world, workloads).length > 0) {
      before = progress
      quietSinceMs = world.clock.now()
    } else if (world.clock.now() - quietSinceMs >= SILENCE_MS) return []
  }
  const unsettled = unsettledOf(world, workloads)
  return unsettled.length > 0 ? unsettled : ['messages were still being delivered at the end']
}

/** How far each migration has got. A tail can go on for a while with duplicates, which no client receives. */
function tailPositions({ nodes }: World): number[] {
  return nodes
    .flatMap(({ broker }) => [...(broker?.mqtt.sessions.held.values() ?? [])])
    .flatMap(({ departure }) => departure?.nextPosition ?? [])
}

function unsettledOf(world: World, workloads: readonly (SettlingWorkload | undefined)[]): readonly string[] {
  const what: string[] = []
  if (world.conditions.congestionPeriods.some(({ toMs }) => toMs > world.clock.now()))
    what.push('data sent over a clogged link is still in flight')
  for (const node of world.nodes) {
    if (node.isReady) continue
    const failing = node.broker?.readiness().filter(({ ok }) => !ok) ?? []
    what.push(
      `${node.nodeId} is not ready: ${failing.map(({ name, detail }) => `${name}: ${detail}`).join('; ')}`,
    )
  }
  for (const client of workloads.flatMap(workload => workload?.lasting ?? [])) {
    const { clientId } = client.profile
    if (!client.isConnected) what.push(`${clientId} is not connected`)
    else if (!client.isSubscribed) what.push(`${clientId} waits for its SUBACK`)
    if (client.outstanding > 0) what.push(`${clientId} waits for ${client.outstanding} acknowledgements`)
  }
  return [...what, ...unfinishedQueues(world)]
}

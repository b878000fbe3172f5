/** The parts of a run with `--shared-index`: crashes of first workers, and evidence that the other workers depended on them. */
import type { SimNode } from '../world/sim-node.ts'
import type { World } from '../world/world.ts'
import type { Fault } from './fault-plan.ts'
import { SETTLE_STEP_MS } from './quiescence.ts'

export interface SharingCounts {
  /** Times that a worker gave up a complete index. */
  indexesDropped: number
  /** Times that a first worker ended while a reader on its machine was serving clients. */
  sourcesLost: number
}

/** Additional fault-free time in which new workers become readers. */
export const SHARING_START_MS = 10_000
const KILL_PERIOD_MS = 30_000
/** From a restart within the lease to a failover. */
const DOWN_MS = { from: 200, to: 15_000 }
const POLL_MS = 100
const READERS_WAIT_MS = 60_000

/** Kills one first worker in each period, and leaves the other workers of its machine running. */
export function planSourceKills(world: World, span: { fromMs: number; toMs: number }): Fault[] {
  const random = world.random('source kills')
  const firstWorkers = world.machines.flatMap(workers => workers.slice(0, 1))
  return Array.from({ length: (span.toMs - span.fromMs) / KILL_PERIOD_MS }, (_, period) => ({
    kind: 'kill',
    node: firstWorkers[random.uint32() % firstWorkers.length]!.nodeId,
    atMs: span.fromMs + (period + random.fraction()) * KILL_PERIOD_MS,
    durationMs: DOWN_MS.from * (DOWN_MS.to / DOWN_MS.from) ** random.fraction(),
  }))
}

/** Returns counts that are kept current from now on. */
export function watchSharing({ clock, machines }: World): SharingCounts {
  const counts = { indexesDropped: 0, sourcesLost: 0 }
  for (const [first, ...others] of machines) {
    let source = first?.broker
    let leaving: SimNode[] = []
    clock.repeat(POLL_MS, () => {
      const hasEnded = source !== undefined && source !== first?.broker
      if (hasEnded && others.some(node => node.isReady && isReader(node))) counts.sourcesLost++
      counts.indexesDropped += leaving.filter(isReader).length
      source = first?.broker
      leaving = others.filter(({ broker }) => broker?.retainedReplication.sharedIndex.role === 'leaving')
    })
  }
  return counts
}

/** Waits until only first workers store retained messages, so that the final reads depend on them. Describes the workers that still do. */
export async function waitForEmptyReaders(world: World): Promise<string[]> {
  const { clock, machines } = world
  const remaining = (): SimNode[] =>
    machines
      .flatMap(workers => workers.slice(1))
      .filter(node => !isReader(node) || node.broker?.mqtt.retained.entryCount !== 0)
      .filter(node => !mayKeepIndex(world, node))
  for (let waitedMs = 0; waitedMs < READERS_WAIT_MS && remaining().length > 0; waitedMs += SETTLE_STEP_MS)
    await clock.advance(SETTLE_STEP_MS)
  return remaining().map(
    ({ nodeId, broker }) =>
      `${nodeId} still stores ${broker?.mqtt.retained.entryCount} retained entries, in the role ${broker?.retainedReplication.sharedIndex.role ?? 'none'}`,
  )
}

/** Sharing does not begin if three copies of the large payloads could bring the first workers to `retained.bytesMax`. */
function mayKeepIndex({ retained, machines }: World, { broker }: SimNode): boolean {
  if (broker === undefined || broker.retainedReplication.sharedIndex.role !== undefined) return false
  if (machines.flat().some(isReader)) return false
  const { byteCount, absentBytes } = broker.mqtt.retained.limits
  return byteCount + (3 * absentBytes) / machines.length > (retained.retainedBytesMax ?? Infinity)
}

function isReader({ broker }: SimNode): boolean {
  return broker?.retainedReplication.sharedIndex.role === 'reader'
}

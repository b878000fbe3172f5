import type { Incarnation } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { ReplicaStores } from '../../../core/ports/replication/replica-stores.ts'
import type { HostedReplica } from '../../../core/ports/replication/store-replication.ts'
import type { TimelineMemory } from '../../../core/ports/storage/timeline-memory.ts'
import { pause } from '../../../core/backoff.ts'
import type { BrokerNode } from '../broker-node.ts'

/**
 * Continues a failed node's timeline from the position that it last reported, so that clock skew between the two machines expires nothing.
 * If this host has had no report since it started, the saved position applies, and a later change of its clock does not count as downtime.
 */
export function continuedTimeline(
  memory: TimelineMemory,
  { line, clockChangeMs = 0 }: HostedReplica,
  clock: Clock,
): TimelineMemory {
  return {
    load: async () => {
      if (line !== undefined)
        return { atMs: line.atMs, wallMs: clock.wallNow() - (clock.now() - line.heardMs) }
      const mark = await memory.load()
      if (mark === undefined || mark.wallMs >= clock.wallNow()) return mark
      return { ...mark, wallMs: Math.min(clock.wallNow(), mark.wallMs + clockChangeMs) }
    },
    save: mark => memory.save(mark),
  }
}

/** Replica stores for a promoted replica, which hosts none. `open` never resolves, so a request to host a replica gets no response. */
export const noReplicaStores: ReplicaStores = {
  list: () => Promise.resolve([]),
  open: () => new Promise(() => undefined),
  delete: () => Promise.resolve(),
}

/** Drain options for a promoted replica. The rate has no effect, because it has no connected clients. */
const OPTIONS = { ratePerSecond: 1000, isForced: false, offlineSessions: 'yield' } as const
const PROGRESS_LOG_MS = 10_000
const RETRY_MS = 500

interface PromotedBroker extends Pick<BrokerNode, 'whenServing' | 'stop'> {
  readonly control: Pick<BrokerNode['control'], 'drainWithin'>
  readonly coordinator: Pick<BrokerNode['coordinator'], 'incarnation'>
}

/** Drains a promoted replica and stops it. Resolves with its incarnation once all sessions have migrated; there is no timeout. */
export async function drainPromotedReplica(
  broker: PromotedBroker,
  clock: Clock,
  logger: Logger,
): Promise<Incarnation> {
  let loggedMs = clock.now()
  await new Promise<void>(resolve => broker.whenServing(resolve))
  for (;;) {
    const { state, sessions, sessionsMoved, waitingFor } = await broker.control.drainWithin(
      OPTIONS,
      PROGRESS_LOG_MS,
    )
    if (state === 'drained') break
    if (clock.now() - loggedMs >= PROGRESS_LOG_MS) {
      loggedMs = clock.now()
      logger.info('failover in progress: sessions of the failed node are migrating', {
        event: 'failover.progress',
        sessions,
        sessionsMoved,
        waitingFor,
      })
    }
    await pause(clock, RETRY_MS)
  }
  const { incarnation } = broker.coordinator
  await broker.stop()
  return incarnation
}

/**
 * Prepares a stop that leaves offline sessions on this node's disk (`sessions.onStop: keep`).
 *
 * That requires an in-sync replica, so that failover can run if the node never returns. The `RestartNotice` postpones failover
 * during the restart.
 */
import type { RestartNotice } from '../../../coordination/replication/restart-notice.ts'
import { pause } from '../../../core/backoff.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { MemberReplica } from '../../../core/ports/membership.ts'
import type { StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import type { BrokerControl } from '../operator/broker-control.ts'
import { REPLICA_WAIT_MS } from './drain-deadline.ts'

export interface RestartContext {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly control: Pick<BrokerControl, 'drainWithin' | 'drainStatus' | 'unreadyDuring' | 'readiness'>
  readonly replication: Pick<StoreReplication, 'isLinked'>
  readonly restartNotice: Pick<RestartNotice, 'announceStop'>
  replica(): MemberReplica | undefined
}

export interface RestartOptions {
  readonly ratePerSecond: number
  /** See `DrainDeadline`. */
  readonly timeoutMs?: number | undefined
}

const POLL_MS = 100

/**
 * Disconnects the clients gradually and postpones failover; the node must be stopped next. Returns false if there is no in-sync replica on
 * a linked host, or if the node is already draining. The notice then stays for as long as the node drains.
 */
export async function prepareRestart(
  context: RestartContext,
  { ratePerSecond, timeoutMs }: RestartOptions,
): Promise<boolean> {
  const { nodeId, clock, control, restartNotice } = context
  const startedAtMs = clock.now()
  const isDraining = (): boolean => control.drainStatus().state !== 'idle'
  if (control.drainStatus().state === 'drained' || context.replica() === undefined) return false
  // The notice comes first, because a supervisor may kill the process before the drain has ended.
  const announced = restartNotice.announceStop(nodeId, () => !control.readiness().ok)
  if (isDraining()) return false
  const waitMsMax = timeoutMs === undefined ? REPLICA_WAIT_MS : timeoutMs / 2
  // The node's other workers may already be disconnecting their clients, and the first worker answers `/ready` for all.
  const hasReplica = await control.unreadyDuring(awaitReplica(context, waitMsMax))
  if (!hasReplica || isDraining()) return false
  const leftMs = timeoutMs === undefined ? undefined : startedAtMs + timeoutMs - clock.now()
  await control.drainWithin({ ratePerSecond, isForced: true, offlineSessions: 'keep' }, leftMs)
  await announced
  return true
}

/** Waits for an in-sync replica. In a rolling restart it is often still catching up, as its host just restarted. */
async function awaitReplica(context: RestartContext, waitMsMax: number): Promise<boolean> {
  const { clock, replication } = context
  for (const endMs = clock.now() + waitMsMax; ; await pause(clock, POLL_MS)) {
    const { at, behindSinceMs } = context.replica() ?? {}
    if (at === undefined || !replication.isLinked(at)) return false
    if (behindSinceMs === undefined) return true
    if (clock.now() >= endMs) return false
  }
}

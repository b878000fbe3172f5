/**
 * Prepares a stop that leaves offline sessions on this node's disk (`sessions.onStop: keep`).
 *
 * That requires an in-sync replica, so that failover can run if the node never returns. The replica host must honor the `RestartNotice`,
 * so that it postpones failover during the restart.
 */
import type { RestartNotice } from '../../../coordination/replication/restart-notice.ts'
import { pause } from '../../../core/backoff.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { MemberReplica } from '../../../core/ports/membership.ts'
import type { StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import type { BrokerControl } from '../operator/broker-control.ts'

export interface RestartContext {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly control: Pick<BrokerControl, 'drainWithin' | 'drainStatus' | 'unreadyDuring'>
  readonly replication: Pick<StoreReplication, 'isLinked'>
  readonly restartNotice: Pick<RestartNotice, 'announceStop'>
  replica(): MemberReplica | undefined
}

export interface RestartOptions {
  readonly ratePerSecond: number
  readonly timeoutMs: number
}

const POLL_MS = 100

/**
 * Disconnects the clients gradually and postpones failover; the node must be stopped next. Returns false, having changed nothing, if there
 * is no in-sync replica on a host that honors the restart notice, or if the node is already draining.
 */
export async function prepareRestart(
  context: RestartContext,
  { ratePerSecond, timeoutMs }: RestartOptions,
): Promise<boolean> {
  const { nodeId, clock, control, restartNotice } = context
  const endMs = clock.now() + timeoutMs
  const isDraining = (): boolean => control.drainStatus().state !== 'idle'
  if (isDraining()) return false
  // The node's other workers may already be disconnecting their clients, and the first worker answers `/ready` for all.
  const hasReplica = await control.unreadyDuring(awaitReplica(context, timeoutMs / 2))
  if (!hasReplica || isDraining()) return false
  await control.drainWithin({ ratePerSecond, isForced: true, offlineSessions: 'keep' }, endMs - clock.now())
  await restartNotice.announceStop(nodeId)
  return true
}

/** Waits for an in-sync replica. In a rolling restart it is often still catching up, as its host just restarted. */
async function awaitReplica(context: RestartContext, patienceMs: number): Promise<boolean> {
  const { clock, replication } = context
  for (const endMs = clock.now() + patienceMs; ; await pause(clock, POLL_MS)) {
    const { at, behindSinceMs } = context.replica() ?? {}
    if (at === undefined || !replication.isLinked(at)) return false
    if (behindSinceMs === undefined) return true
    if (clock.now() >= endMs) return false
  }
}

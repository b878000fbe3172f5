import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import type { WillPublisherSource } from '../wills/due-will.ts'

/** Liveness information about other nodes. */
export interface Liveness {
  isLive(nodeId: NodeId, incarnation: Incarnation): boolean
  /** The newest live incarnation of the node. */
  liveIncarnation(nodeId: NodeId): Incarnation | undefined
  /** True if the node is a member that has yet to finish its start. */
  isStarting(nodeId: NodeId): boolean
  /** False while that incarnation may hold a peer lease, and so may be serving without its member key. */
  mayTakeFrom(nodeId: NodeId, incarnation: Incarnation): boolean
  /** True if the node is down and its failover is pending. */
  isAwaited(nodeId: NodeId): boolean
  /** True if the incarnation is recorded as ended, so that it cannot register again. */
  isOver(nodeId: NodeId, incarnation: Incarnation): boolean
  /** True if the node is retired, and all its incarnations are recorded as ended. */
  hasLeftPermanently(nodeId: NodeId): boolean
  /** True if the node has not reclaimed its sessions since the store was replaced. */
  mayOwnUnknownSessions(nodeId: NodeId): boolean
}

export interface LeaderContext extends Omit<CoordinationContext, 'nodeId'> {
  readonly timeline: Pick<Timeline, 'now' | 'pastAt'>
  readonly liveness: Liveness
  readonly willPublisher: WillPublisherSource
  readonly isFromBackup: (entry: CoordinationEntry) => boolean
  /** How long departed nodes are remembered, including the members that this node saw disappear (PROTOCOL 7.5). */
  readonly memberHorizonMs: number
  /** True if `EarlyExpiry` applies. */
  readonly endsAbandonedSessions: boolean
  /** Time after a death up to which a pending failover extends `LeaderDeaths.graceEndMs`. See also `FAILOVER_GRACE_MS`. */
  readonly failoverGraceMs: number
  /** How long this node was paused during the last `periodMs`, which extends `LeaderDeaths.graceEndMs`. */
  readonly pausedWithin: (periodMs: number) => number
}

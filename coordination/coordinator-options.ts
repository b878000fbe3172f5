import type { NodeId } from '../core/ids.ts'
import type { BasePorts } from '../core/ports/base-ports.ts'
import type { Clock } from '../core/ports/clock.ts'
import type { CoordinationStore } from '../core/ports/coordination-store.ts'
import type { EpochMemory } from '../core/ports/storage/epoch-memory.ts'
import type { LeaseStandby } from '../core/ports/lease-standby.ts'
import type { PeerTransport } from '../core/ports/peer-transport.ts'
import type { SubscriptionMode } from '../core/ports/subscription-mode.ts'
import type { Timeline } from '../core/timeline.ts'
import type { OwnerLostPolicy } from './claims/claim-policy.ts'
import type { NodeLeaseOptions } from './members/node-lease.ts'
import type { StoreSizeReader } from './store/store-size.ts'

export interface CoordinatorPorts extends BasePorts {
  readonly store: CoordinationStore
  /** Reports when the coordination store is too full for new persistent sessions. If omitted, it is never full. */
  readonly storeSize?: StoreSizeReader
  readonly leaseStandby?: LeaseStandby | undefined
  readonly transport: PeerTransport
  /** The clock for lease deadlines, if `clock` hides the jumps by which they detect a suspended machine (PROTOCOL 3.1). */
  readonly systemClock?: Clock
  readonly timeline: Pick<Timeline, 'now' | 'pastAt'>
  /** If omitted, the coordination store found at startup is assumed not to have been replaced. */
  readonly epochMemory?: EpochMemory
}

/** `leaseTtlMs` is the longest lease TTL in the cluster; it is also the grace period for other nodes (PROTOCOL 3.8). */
export interface CoordinatorOptions extends NodeLeaseOptions {
  /** Minimum silence before a replica hosted here is promoted, unless its node requests failover. Defaults to the lease TTL. */
  readonly failoverAfterMs?: number | undefined
  /** True if this node is replicated and is not a promoted replica. Its lease TTL is then capped at `failoverAfterMs`. */
  readonly isReplicated?: boolean | undefined
  /** How long the leader keeps the keys of a node that is down or retired (PROTOCOL 7.5). Defaults to `limits.memberHorizonMs`. */
  readonly memberHorizonMs?: number | undefined
  /** True if the leader may end abandoned sessions while the store is short of space (PROTOCOL 7.6). */
  readonly endsAbandonedSessions?: boolean
  readonly cluster: string
  readonly nodeId: NodeId
  /**
   * Id of the data directory this process has locked. An earlier incarnation on it with the same `lockId` is deregistered without waiting.
   */
  readonly dataDirId?: string | undefined
  /** See `MemberDescription.lockId`. */
  readonly lockId?: string | undefined
  /** True if `nodeId` is not the id last used with this data directory (the configured id for a new one); see `resolveNodeId`. */
  readonly isRenamed?: boolean | undefined
  /** What happens to a dead node's session state when the client connects to another node. */
  readonly onOwnerLost: OwnerLostPolicy
  /** Byte budget for this node's wills in the coordination store; beyond it only their headers are stored. Defaults to 64 MiB. */
  readonly storedWillBytesMax?: number | undefined
  /** Subscription mode to propose if the cluster has none yet. Defaults to gossip. */
  readonly initialMode?: SubscriptionMode | undefined
}

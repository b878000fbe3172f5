import type { Incarnation, NodeId } from '../../ids.ts'
import type { MemberLoad, MemberState } from '../membership.ts'

/** One check of `/ready`. `detail` describes the current state and, on failure, the cause. */
export interface ReadinessCheck {
  readonly name:
    | 'coordination'
    | 'mesh'
    | 'interest'
    | 'retained'
    | 'clock'
    | 'storage'
    | 'listeners'
    | 'drain'
    | 'copy'
    | 'workers'
    | 'queues'
  readonly ok: boolean
  /** Marks a problem that needs operator action but does not itself fail the check. */
  readonly warns?: boolean
  readonly detail: string
}

/** A cluster event observed by this node. `ClusterStatus.events` lists the newest last. */
export interface ClusterEvent {
  /** Time of the event, in wall clock ms. */
  readonly atMs: number
  readonly event:
    | 'member-joined'
    | 'member-left'
    | 'member-state'
    | 'link-up'
    | 'link-down'
    | 'leader-changed'
    | 'suspended'
    | 'resumed'
  readonly nodeId: NodeId
  readonly detail: string
}

/** A member's last reported load. */
export type LoadStatus = Pick<MemberLoad, 'connections' | 'sessions'>

export interface MemberStatus {
  readonly nodeId: NodeId
  readonly incarnation: Incarnation
  readonly state: MemberState
  readonly leader: boolean
  readonly self: boolean
  /** True if the queried member has a link to each worker of this entry's node, not counting itself. */
  readonly linkUp: boolean
  /** True if the queried member knows the complete interest of each worker of this entry's node. */
  readonly interestKnown: boolean
  /** Number of distinct filters on the member, as known to this node; summed over its workers. */
  readonly filters: number
  readonly version: string
  readonly mqttAddress: string
  readonly adminUrl: string
  /** Set if `adminUrl` has a wildcard address: the URLs that other machines can try. */
  readonly adminUrls?: readonly string[]
  readonly startedAtMs: number
  /** Null until the member has reported its load. */
  readonly load: LoadStatus | null
  /** True if the member cannot renew its lease and acknowledges nothing. Known only for the queried member. */
  readonly suspended: boolean
  /** The shortage of disk or memory that the member last reported; null if there is none. */
  readonly health: string | null
  /** How far a joining node has caught up on retained messages. */
  readonly progress?: string
  /** The damaged records that the member has found on its disk since it started. */
  readonly damage?: string
  /**
   * True if the member's password, SCRAM or ACL file, or `auth.anonymous`, `order` or `refuseUnreadable`, differs from the queried node's.
   */
  readonly accessDiffers: boolean
  /** The member's `node.zone`. */
  readonly zone?: string
  /** The last reported state of the member's replica; absent before the first report, or if replication is off for the member. */
  readonly copy?: ReplicaStatus
  /** Set if this entry is the promoted replica of a failed node: the node that hosts it while its sessions migrate. */
  readonly standIn?: NodeId
}

export interface ReplicaStatus {
  /** The current or intended replica host; null if no member on another machine is available. */
  readonly at: NodeId | null
  /** All replica hosts, if there are several. The other fields describe the least replicated worker. */
  readonly hosts?: readonly NodeId[]
  /** Each replica, with a replication factor of 3. `at` and `behindSinceMs` then describe an in-sync one if there is any. */
  readonly replicas?: readonly { readonly at: NodeId | null; readonly behindSinceMs: number | null }[]
  /** When the replica fell out of sync, in wall clock ms; null while it is in sync. */
  readonly behindSinceMs: number | null
  /** True if the replica is out of sync and `sessions.inSyncReplicasMin` therefore blocks the acknowledgement of durable writes. */
  readonly isAwaited?: boolean
}

/** An offline node for whose sessions messages are being kept. */
export interface OfflineNodeStatus {
  readonly nodeId: NodeId
  /** Host of the node's in-sync or promoted replica; null if there is neither. */
  readonly copyAt: NodeId | null
  /** True if the replica host is a member, so a failover is expected unless the node returns promptly. */
  readonly isCopyAtHand: boolean
}

export interface ClusterStatus {
  readonly cluster: string
  readonly nodeId: NodeId
  readonly coordination: 'embedded' | 'etcd'
  readonly suspended: boolean
  readonly leader: NodeId | undefined
  readonly members: readonly MemberStatus[]
  /** Absent if the list would be empty. */
  readonly gone?: readonly OfflineNodeStatus[]
  /** Clients and sessions on the queried node. */
  readonly local: {
    readonly connections: number
    readonly sessions: number
    /** QoS ≥ 1 messages queued for these sessions and in this node's durable queues, including those in flight. */
    readonly queued: number
    readonly subscriptions: number
    readonly filters: number
  }
  /** The latest cluster events seen by this node, oldest first, bounded. */
  readonly events: readonly ClusterEvent[]
}

/** A metric, read at scrape time. */
export type Metric = NumberMetric | HistogramMetric

interface MetricDescription {
  /** Prometheus name without the `grapevine_` prefix; counters end in `_total`. */
  readonly name: string
  /** The Prometheus `HELP` text. */
  readonly help: string
  /** Distinguishes metrics with the same name, which must have the same type and label names. */
  readonly labels?: Readonly<Record<string, string>>
}

export interface NumberMetric extends MetricDescription {
  readonly type: 'counter' | 'gauge'
  read(): number
}

export interface HistogramMetric extends MetricDescription {
  readonly type: 'histogram'
  /** Bucket upper bounds, ascending. An overflow bucket follows the last. */
  readonly bounds: readonly number[]
  read(): HistogramReading
}

export interface HistogramReading {
  /** Non-cumulative count per bucket; one more entry than there are bounds. */
  readonly counts: readonly number[]
  readonly sum: number
}

/** Read-only node status for the admin interface. */
export interface NodeStatusSource {
  readiness(): readonly ReadinessCheck[]
  clusterStatus(): ClusterStatus
  /** Returns the current metrics. Call it for each scrape: connector metrics change as partitions move. */
  metrics(): readonly Metric[]
}

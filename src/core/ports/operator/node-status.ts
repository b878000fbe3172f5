import type { Incarnation, NodeId } from '../../ids.ts'
import type { MemberState } from '../membership.ts'

/** One condition of `/ready`. `detail` says what is the case and, when not ok, what is missing. */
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
  readonly ok: boolean
  /** Clients are served, and an operator has something to do. */
  readonly warns?: boolean
  readonly detail: string
}

/** Something that happened to the cluster as this node saw it, newest last in `ClusterStatus.events`. */
export interface ClusterEvent {
  /** Wall clock ms. */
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

/** How much a member has to do, as it last said. */
export interface LoadStatus {
  readonly connections: number
  readonly sessions: number
}

export interface MemberStatus {
  readonly nodeId: NodeId
  readonly incarnation: Incarnation
  readonly state: MemberState
  readonly leader: boolean
  readonly self: boolean
  /** Whether this node can exchange frames with it; always true for self. */
  readonly linkUp: boolean
  /** Whether this node knows all of its interest; always true for self. */
  readonly interestKnown: boolean
  /** Distinct filters of its clients, as known here. */
  readonly filters: number
  readonly version: string
  readonly mqttAddress: string
  readonly adminUrl: string
  readonly startedAtMs: number
  /** Null when it has not said yet. */
  readonly load: LoadStatus | null
  /** Whether it cannot hold its lease, so that it acknowledges nothing. */
  readonly suspended: boolean
  /** What ails it, as it last said; null when nothing does. */
  readonly health: string | null
  /** Whether it judges by other users or rules than the node that answers. */
  readonly accessDiffers: boolean
  /** Its `node.zone`. */
  readonly zone?: string
  /** Of its store on another machine, as it last said; absent: it is to have none. */
  readonly copy?: CopyStatus
  /** The node itself is gone: this one goes on in its place, and gives the members what it had. */
  readonly standIn?: NodeId
}

export interface CopyStatus {
  /** Who keeps it, or is to; null: no member on another machine can. */
  readonly at: NodeId | null
  /** Wall clock ms since when no copy counts, so that the node's sessions are on its own disk alone; null: this one has everything. */
  readonly behindSinceMs: number | null
  /** While it is behind nothing that is to be kept is acknowledged (`sessions.copiesMin`). */
  readonly isAwaited?: boolean
}

/** A node that is no member, and for whose sessions messages are kept. */
export interface GoneStatus {
  readonly nodeId: NodeId
  /** Who has all that it acknowledged; null: its own disk alone. */
  readonly copyAt: NodeId | null
  /** Whether that one is a member, so that it goes on in the node's place unless the node is back at once. */
  readonly isCopyAtHand: boolean
}

export interface ClusterStatus {
  readonly cluster: string
  readonly nodeId: NodeId
  readonly coordination: 'embedded' | 'etcd'
  readonly suspended: boolean
  readonly leader: NodeId | undefined
  readonly members: readonly MemberStatus[]
  /** Absent: there are none. */
  readonly gone?: readonly GoneStatus[]
  /** Clients and sessions of the node that answers. */
  readonly local: {
    readonly connections: number
    readonly sessions: number
    /** Messages at QoS ≥ 1 for the clients of these sessions, those in flight included. */
    readonly queued: number
    readonly subscriptions: number
    readonly filters: number
  }
  /** The latest cluster events seen by this node, oldest first, bounded. */
  readonly events: readonly ClusterEvent[]
}

/** Something worth watching, read when metrics are scraped. */
export type Metric = NumberMetric | HistogramMetric

interface MetricDescription {
  /** Prometheus name without the `grapevine_` prefix; counters end in `_total`. */
  readonly name: string
  /** What it counts, with its unit. */
  readonly help: string
  /** Tell apart metrics of one name, which then have the same type and label names. */
  readonly labels?: Readonly<Record<string, string>>
}

export interface NumberMetric extends MetricDescription {
  readonly type: 'counter' | 'gauge'
  read(): number
}

export interface HistogramMetric extends MetricDescription {
  readonly type: 'histogram'
  /** Upper bounds of its buckets, rising; beyond the last there is one more. */
  readonly bounds: readonly number[]
  read(): HistogramReading
}

export interface HistogramReading {
  /** Of each bucket alone, one more than there are bounds. */
  readonly counts: readonly number[]
  /** Of all that was counted. */
  readonly sum: number
}

/** What the operator's side asks a node. */
export interface NodeStatusSource {
  readiness(): readonly ReadinessCheck[]
  clusterStatus(): ClusterStatus
  metrics(): readonly Metric[]
}

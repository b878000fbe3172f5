import type { NodeId } from '../../../core/ids.ts'
import type { Metric, ReadinessCheck } from '../../../core/ports/operator/node-status.ts'
import type { Plain } from './operation.ts'
import type { ClusterStatusView } from './status.ts'

export type MemberStatus = Plain<ClusterStatusView['members'][number], null>
export type ReplicaStatus = NonNullable<MemberStatus['copy']>
export type LoadStatus = NonNullable<MemberStatus['load']>
export type OfflineNodeStatus = Readonly<NonNullable<ClusterStatusView['gone']>[number]>

export interface ClusterEvent extends Readonly<ClusterStatusView['events'][number]> {
  readonly event:
    | `member-${'joined' | 'left' | 'state'}`
    | `link-${'up' | 'down'}`
    | 'leader-changed'
    | 'suspended'
    | 'resumed'
}

export interface ClusterStatus extends Plain<Omit<ClusterStatusView, 'leader' | 'events' | 'silent'>, null> {
  readonly leader: NodeId | undefined
  readonly events: readonly ClusterEvent[]
}

/** Read-only node status for the admin interface. */
export interface NodeStatusSource {
  readiness(): readonly ReadinessCheck[]
  clusterStatus(): ClusterStatus
  /** Returns the current metrics. Call it for each scrape: connector metrics change as partitions move. */
  metrics(): readonly Metric[]
}

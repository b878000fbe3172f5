import type { NodeId } from '../../../core/ids.ts'
import type { Metric, ReadinessCheck } from '../../../core/ports/operator/node-status.ts'
import type { HealthReport } from './health.ts'
import type { ClusterStatusView } from './status.ts'

/** Read-only, and without the `| undefined` that zod adds to optional fields, which the public `ClusterStatus` does not have. */
type Exact<T> = T extends object ? { readonly [Key in keyof T]: Exact<Exclude<T[Key], undefined>> } : T

export type MemberStatus = Exact<ClusterStatusView['members'][number]>
export type ReplicaStatus = NonNullable<MemberStatus['replica']>
export type LoadStatus = NonNullable<MemberStatus['load']>
export type OfflineNodeStatus = Exact<NonNullable<ClusterStatusView['offline']>[number]>

export interface ClusterEvent extends Readonly<ClusterStatusView['events'][number]> {
  readonly event:
    | `member-${'joined' | 'left' | 'state'}`
    | `link-${'up' | 'down'}`
    | `mode-${'switching' | 'switched' | 'switch-aborted'}`
    | 'leader-changed'
    | 'suspended'
    | 'resumed'
}

export interface ClusterStatus extends Exact<Omit<ClusterStatusView, 'leader' | 'events' | 'unresponsive'>> {
  readonly leader: NodeId | undefined
  readonly events: readonly ClusterEvent[]
}

/** Read-only node status for the admin interface. */
export interface NodeStatusSource {
  readiness(): readonly ReadinessCheck[]
  clusterStatus(): ClusterStatus
  healthReport(): HealthReport
  /** Returns the current metrics. Call it for each scrape: connector metrics change as partitions move. */
  metrics(): readonly Metric[]
}

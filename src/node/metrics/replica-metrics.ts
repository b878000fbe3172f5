import type { MemberReplica } from '../../../core/ports/membership.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import { metricBuilders } from './metric-builders.ts'

const { gauge } = metricBuilders()

/** Metrics of this node's own replica (PROTOCOL 16). */
export function ownReplicaMetrics(copy: () => MemberReplica | undefined): Metric[] {
  return [
    gauge(
      'store_copy_in_sync',
      '1 while the replica of this node is in sync and eligible for failover. Absent without etcd or with `sessions.replicationFactor: 1`.',
      () => {
        const found = copy()
        return found !== undefined && found.behindSinceMs === undefined ? 1 : 0
      },
    ),
  ]
}

export function hostedReplicaMetrics(
  replication: Pick<StoreReplication, 'held'>,
  promotedReplicas: { readonly nodes: readonly unknown[]; readonly sessionCount: number },
): Metric[] {
  return [
    gauge(
      'store_copies_kept',
      'Complete replicas of other nodes that this node hosts.',
      () => replication.held().length,
    ),
    gauge(
      'stand_ins',
      'Failovers in progress: promoted replicas that this node runs.',
      () => promotedReplicas.nodes.length,
    ),
    gauge(
      'stand_in_sessions',
      'Sessions of promoted replicas that have not migrated yet.',
      () => promotedReplicas.sessionCount,
    ),
  ]
}

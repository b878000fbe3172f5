import type { MemberReplica } from '../../../core/ports/membership.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { StoreReplication } from '../../../core/ports/replication/store-replication.ts'
import { gauge } from '../../../core/metric-builders.ts'

/** Metrics of this node's own replicas (PROTOCOL 16). */
export function ownReplicaMetrics(
  replica: () => MemberReplica | undefined,
  lagMs: () => number,
  replicaCount: number,
): Metric[] {
  return [
    gauge(
      'replica_in_sync',
      '1 while a replica of this node is in sync and eligible for failover. Absent without etcd or with `sessions.replicationFactor: 1`.',
      () => {
        const found = replica()
        return found !== undefined && found.behindSinceMs === undefined ? 1 : 0
      },
    ),
    gauge(
      'replicas_out_of_sync',
      'Replicas of this node that are lagging or have no host. Absent without etcd or with `sessions.replicationFactor: 1`.',
      () => {
        const found = replica()
        if (found === undefined) return replicaCount
        return (found.replicas ?? [found]).filter(({ behindSinceMs }) => behindSinceMs !== undefined).length
      },
    ),
    gauge(
      'replica_lag_seconds',
      'How long a replica of this node has been lagging or missing; 0 while all have every acknowledged write. Absent without etcd or with `sessions.replicationFactor: 1`.',
      () => lagMs() / 1000,
    ),
  ]
}

export function hostedReplicaMetrics(
  replication: Pick<StoreReplication, 'held'>,
  promotedReplicas: { readonly nodes: readonly unknown[]; readonly sessionCount: number },
  replicasSetAside: () => number,
): Metric[] {
  return [
    gauge(
      'replicas_hosted',
      'Complete replicas of other nodes that this node hosts.',
      () => replication.held().length,
    ),
    gauge(
      'replicas_set_aside',
      'Replicas in `set-aside/` of the data directory. Each was newer than the disk that its node started from.',
      replicasSetAside,
    ),
    gauge(
      'promoted_replicas',
      'Failovers in progress: promoted replicas that this node runs.',
      () => promotedReplicas.nodes.length,
    ),
    gauge(
      'promoted_replica_sessions',
      'Sessions of promoted replicas that have not migrated yet.',
      () => promotedReplicas.sessionCount,
    ),
  ]
}

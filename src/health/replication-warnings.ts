import { counted } from '../../core/plural.ts'
import { dateTime } from '../../core/time-text.ts'
import type { HealthReport, HealthWarning } from '../schemas/admin/health.ts'
import type { ClusterView } from './health-report.ts'
import { warningOf } from './warning-kinds.ts'

type Member = ClusterView['members'][number]
type OfflineNode = NonNullable<ClusterView['offline']>[number]

/** Returns the warnings about nodes that are down, failovers and replicas. */
export function replicationWarnings(cluster: ClusterView, reports: readonly HealthReport[]): HealthWarning[] {
  const { members, offline = [], failedOver = [] } = cluster
  // Member records are not updated while etcd is unavailable, so a node's own report takes precedence.
  const reported = new Map(reports.map(({ nodeId, replica }) => [nodeId, replica]))
  // The workers of a node are promoted one after another.
  const isFailingOver = ({ nodeId, isReplicaAvailable }: OfflineNode): boolean =>
    isReplicaAvailable &&
    members.some(member => member.nodeId === nodeId && member.promotedReplica !== undefined)
  return [
    ...offline
      .filter(node => !isFailingOver(node))
      .map(node => warningOf('node-down', [node.nodeId], offlineMessage(node, members))),
    ...failedOver.map(nodeId =>
      warningOf(
        'node-failed-over',
        [nodeId],
        `${nodeId} is down, and its sessions have failed over: start or replace it, or run grapevine nodes forget ${nodeId}`,
      ),
    ),
    // A pending member has no sessions to replicate.
    ...members
      .filter(({ isPending }) => isPending !== true)
      .flatMap(member =>
        member.promotedReplica === undefined
          ? replicaWarnings(member.nodeId, reported.get(member.nodeId) ?? member.replica, cluster)
          : failoverWarning(member),
      ),
  ]
}

function offlineMessage(
  { nodeId, replicaHost, isReplicaAvailable, isWorker }: OfflineNode,
  members: readonly Member[],
): string {
  if (isWorker === true) {
    const orFailover = isReplicaAvailable ? ` or fails over to ${replicaHost}` : ''
    return `worker ${nodeId} is down: its sessions wait until it restarts${orFailover}; read the log of its node`
  }
  if (members.some(member => member.nodeId === nodeId && member.promotedReplica === undefined)) {
    if (replicaHost !== null && isReplicaAvailable)
      return `${nodeId} has rejoined empty: failover of its earlier sessions to ${replicaHost} is pending`
    const forget = `run grapevine nodes forget ${nodeId} --force`
    const remedy =
      replicaHost === null
        ? `if they are permanently lost, ${forget}`
        : `start ${replicaHost}, or if that is permanently lost, ${forget}`
    return `${nodeId} has rejoined empty, and its earlier sessions are unavailable: ${remedy}`
  }
  if (replicaHost === null)
    return `${nodeId} is down and has no in-sync replica: messages for its sessions are kept until it returns; if it is permanently lost, run grapevine nodes forget ${nodeId}`
  return isReplicaAvailable
    ? `${nodeId} is down: failover to its in-sync replica on ${replicaHost} begins unless it returns promptly`
    : `${nodeId} is down, and so is its replica host ${replicaHost}: start one of them`
}

function failoverWarning({ nodeId, promotedReplica, load }: Member): HealthWarning {
  const left = load === null ? '' : `, ${counted(load.sessions, 'session')} left to migrate`
  return warningOf(
    'failover',
    [nodeId],
    `failover of ${nodeId} in progress: its replica was promoted on ${promotedReplica}${left}`,
  )
}

function replicaWarnings(
  nodeId: string,
  replica: Member['replica'],
  { members, offline = [], failedOver = [] }: ClusterView,
): HealthWarning[] {
  if (replica === undefined) return []
  const { at, behindSinceMs, isAwaited } = replica
  if (behindSinceMs === null) return underReplicatedWarnings(nodeId, replica)
  if (isAwaited === true) {
    const until =
      at === null ? 'a node on another machine hosts its replica' : `its replica on ${at} has caught up`
    const message = `acknowledgements of ${nodeId} wait until ${until} (sessions.inSyncReplicasMin)`
    return [{ ...warningOf('replica-lagging', [nodeId], message), severity: 'critical' }]
  }
  // A cluster of one node cannot have a replica.
  if (members.length + offline.length + failedOver.length === 1) return []
  const message = `${nodeId} has had no in-sync replica since ${dateTime(behindSinceMs)} UTC, so its sessions are stored only on its own disk: ${lagCause(at, members)}`
  return [warningOf('replica-lagging', [nodeId], message)]
}

function lagCause(host: string | null, members: readonly Member[]): string {
  if (host === null) return 'no node on another machine can host one'
  return members.some(({ nodeId, linkUp }) => nodeId === host && linkUp)
    ? `the replica on ${host} is catching up`
    : `its replica host ${host} is unreachable, and another is chosen after a minute`
}

function underReplicatedWarnings(
  nodeId: string,
  { replicas = [] }: NonNullable<Member['replica']>,
): HealthWarning[] {
  return replicas.flatMap(({ at, behindSinceMs }) => {
    if (behindSinceMs === null) return []
    const reason =
      at === null
        ? 'the second needs a third machine with enough free disk space'
        : `the replica on ${at} is lagging`
    const message = `${nodeId} has had only one in-sync replica since ${dateTime(behindSinceMs)} UTC: ${reason}`
    return warningOf('under-replicated', [nodeId], message)
  })
}

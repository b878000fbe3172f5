import type { NodeId } from '../../../core/ids.ts'
import type { MemberReplica, ReplicaSyncState } from '../../../core/ports/membership.ts'

interface ReplicationState {
  /** The chosen host of each replica. */
  readonly hosts: readonly (NodeId | undefined)[]
  readonly inSyncHosts: readonly NodeId[]
  readonly isRequired: boolean
}

/** Returns the status of a node's replicas. A lag that `previous` already reports keeps its start time. */
export function nextReplicaStatus(
  previous: MemberReplica,
  { hosts, inSyncHosts, isRequired }: ReplicationState,
  wallMs: number,
): MemberReplica {
  const lagging = (at: NodeId | undefined, before: ReplicaSyncState | undefined): ReplicaSyncState => ({
    ...(at !== undefined && { at }),
    behindSinceMs: before?.behindSinceMs ?? wallMs,
  })
  // A replica that is moving stays in sync on its former host until the new one has caught up.
  const formerHosts = inSyncHosts.filter(host => !hosts.includes(host))
  const replicas = hosts.map((host, index): ReplicaSyncState => {
    const at = inSyncHosts.find(inSync => inSync === host) ?? formerHosts.shift()
    return at === undefined ? lagging(host, previous.replicas?.[index]) : { at }
  })
  const anyHost = hosts.find(host => host !== undefined)
  const summary = replicas.find(({ behindSinceMs }) => behindSinceMs === undefined) ?? {
    ...lagging(anyHost, previous),
    ...(isRequired && { isAwaited: true }),
  }
  return replicas.length > 1 ? { ...summary, replicas } : summary
}

/** The operator's view of offline nodes that may return. The workers of an offline node share an entry if their replica status is equal. */
import type { Coordinator } from '../../../coordination/coordinator.ts'
import type { ForwardPeers } from '../../../routing/forward/forward-peers.ts'
import type { NodeId } from '../../../core/ids.ts'
import { findConfigured, machineOf } from '../../../core/ports/membership.ts'
import type { OfflineNodeStatus } from '../../schemas/admin/node-status.ts'

interface Cluster {
  readonly coordinator: Pick<Coordinator, 'absentNodes' | 'members' | 'hasReplicaOnMember'> & {
    readonly knownNodes: Pick<Coordinator['knownNodes'], 'retired' | 'isRetired' | 'lastOf' | 'retirementOf'>
    readonly replication: {
      readonly records: Pick<
        Coordinator['replication']['records'],
        'replicaHostsOf' | 'wasFailedOver' | 'isPromoted'
      >
    }
  }
  readonly peers: Pick<ForwardPeers, 'offlineNodes'>
}

/** Returns those member ids of the node and its workers for which messages are spooled. */
export function spooledNamesOf(nodeId: NodeId, cluster: Cluster): readonly NodeId[] {
  return spooledNames(cluster).filter(name => name === nodeId || nodeOfWorker(name, cluster) === nodeId)
}

/** Returns the offline member ids of a running node whose processes have rejoined under other ids. */
export function replacedNamesOf(nodeId: NodeId, cluster: Cluster): readonly NodeId[] {
  return spooledNamesOf(nodeId, cluster).filter(name => isReplaced(name, cluster))
}

/** Lists the offline nodes. An offline member of an online node, such as a worker, is listed under its member id. */
export function offlineNodeStatus(cluster: Cluster): readonly OfflineNodeStatus[] {
  const { coordinator } = cluster
  const offline = spooledNames(cluster).map((name): OfflineNodeStatus => {
    const node = nodeOfWorker(name, cluster)
    const hosts = coordinator.replication.records.replicaHostsOf(name)
    const replicaHost =
      hosts.find(host =>
        coordinator.members.some(member => member.nodeId === host && member.promotedReplica === undefined),
      ) ?? hosts[0]
    const isWorker = isOnline(node, cluster) && !isReplaced(name, cluster)
    return {
      nodeId: isOnline(node, cluster) ? name : node,
      replicaHost: replicaHost === undefined ? null : nodeOfMember(replicaHost, cluster),
      isReplicaAvailable: coordinator.hasReplicaOnMember(name),
      ...(isWorker && { isWorker }),
    }
  })
  return [...new Map(offline.map(status => [Object.values(status).join(), status])).values()]
}

/**
 * Returns the nodes whose failover is complete and that have neither returned nor been forgotten, each with its member id that was
 * retired last. That id decides, because a node may have returned under another id and then been drained.
 */
export function failedOverNodes(cluster: Cluster): ReadonlyMap<NodeId, NodeId> {
  const { knownNodes, members, replication } = cluster.coordinator
  const isFailedOver = (name: NodeId): boolean =>
    replication.records.isPromoted(name) && knownNodes.retirementOf(name)?.isForgotten !== true
  const retired = [...knownNodes.retired]
  if (!retired.some(isFailedOver)) return new Map()
  const revisionOf = (name: NodeId): number => knownNodes.retirementOf(name)?.revision ?? 0
  retired.sort((a, b) => revisionOf(a) - revisionOf(b))
  const lastRetired = new Map(retired.map(name => [nodeOfWorker(name, cluster), name]))
  for (const name of [...members.map(({ nodeId }) => nodeId), ...spooledNames(cluster)])
    lastRetired.delete(nodeOfWorker(name, cluster))
  return new Map([...lastRetired].filter(([, name]) => isFailedOver(name)))
}

function isReplaced(name: NodeId, cluster: Cluster): boolean {
  return findConfigured(cluster.coordinator.members, withoutFailoverSuffix(name, cluster)) !== undefined
}

function isOnline(nodeId: NodeId, { coordinator }: Pick<Cluster, 'coordinator'>): boolean {
  return coordinator.members.some(
    member => machineOf(member) === nodeId && member.promotedReplica === undefined,
  )
}

function spooledNames({ coordinator, peers }: Cluster): readonly NodeId[] {
  const names = new Set([...coordinator.absentNodes, ...peers.offlineNodes])
  return [...names].filter(name => !coordinator.knownNodes.isRetired(name))
}

/** Returns the node id of a worker named `<node>.w<number>`. For any other name or an unknown node, returns `withoutFailoverSuffix`. */
function nodeOfWorker(name: NodeId, cluster: Pick<Cluster, 'coordinator'>): NodeId {
  const worker = withoutFailoverSuffix(name, cluster)
  const node = worker.replace(/\.w[1-9]\d{0,3}$/, '')
  return cluster.coordinator.knownNodes.lastOf(node) === undefined ? worker : node
}

/**
 * Returns the node id that operators know for a member id. An offline worker of an online node keeps its `.w<number>`, and a running
 * promoted replica keeps its whole member id.
 */
export function nodeOfMember(name: NodeId, cluster: Pick<Cluster, 'coordinator'>): NodeId {
  const member = cluster.coordinator.members.find(({ nodeId }) => nodeId === name)
  if (member !== undefined) return machineOf(member)
  const node = nodeOfWorker(name, cluster)
  return isOnline(node, cluster) ? withoutFailoverSuffix(name, cluster) : node
}

/** Strips the `.<number>` suffix from a member id, but only if the id without that suffix has been failed over. */
export function withoutFailoverSuffix(name: NodeId, { coordinator }: Pick<Cluster, 'coordinator'>): NodeId {
  const configured = name.replace(/\.\d+$/, '')
  return coordinator.replication.records.wasFailedOver(configured) ? configured : name
}

/** Reaches the other members of a cluster through the node at `--admin`. */
import { errorMessage, GrapevineError } from '../../core/errors.ts'
import { clusterOps, type NodesView } from '../../src/schemas/admin/cluster.ts'
import { statusOps } from '../../src/schemas/admin/status.ts'
import { say } from '../errors.ts'
import { setExitCode } from '../io.ts'
import type { AdminClient } from './admin-client.ts'

type ListedNode = NodesView['nodes'][number]

/** Lists the members whose admin API the mesh reaches. Promoted replicas have none, and pending members have no link. */
export async function fetchAdminNodes(client: AdminClient): Promise<ListedNode[]> {
  return (await client.call(clusterOps.nodes)).nodes.filter(
    ({ promotedReplica, isPending }) => promotedReplica === undefined && isPending !== true,
  )
}

/** Returns the responses to requests to several nodes. Each failure is printed, and makes the command exit with 1. */
export async function collect<View>(requests: readonly Promise<View>[]): Promise<View[]> {
  const views: View[] = []
  for (const outcome of await Promise.allSettled(requests))
    if (outcome.status === 'fulfilled') views.push(outcome.value)
    else reportFailure(errorMessage(outcome.reason))
  return views
}

export function reportFailure(message: string): void {
  say(message)
  setExitCode(1)
}

/**
 * Returns a client for the named member. Another member is reached through the node of `client` or, if a proxied health check fails, at
 * its own admin URL. Throws NODE_UNKNOWN if the id is not listed or belongs to a promoted replica.
 */
export async function clientOf(client: AdminClient, nodeId: string): Promise<AdminClient> {
  const { nodes, cluster } = await client.call(clusterOps.nodes)
  const member = nodes.find(node => node.nodeId === nodeId)
  if (member === undefined) {
    const names = nodes.map(node => node.nodeId).join(', ')
    throw new GrapevineError(
      'NODE_UNKNOWN',
      `cluster ${cluster} has no member ${nodeId}; its members are ${names}`,
    )
  }
  if (member.self) return client
  if (member.promotedReplica !== undefined)
    throw new GrapevineError(
      'NODE_UNKNOWN',
      `${nodeId} is down and failing over: its replica was promoted on ${member.promotedReplica}; see grapevine status`,
    )
  return reach(client, member)
}

export async function reach(client: AdminClient, member: ListedNode): Promise<AdminClient> {
  const through = client.viaProxy(member.nodeId)
  if (!client.canVisit(member.adminUrl)) return through
  const isReachable = await through.call(statusOps.health).then(
    () => true,
    () => false,
  )
  return isReachable ? through : client.at(member.adminUrl)
}

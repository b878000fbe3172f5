/** The admin requests of a rebalance. The node named by `--admin` proxies them to the other members. */
import { clusterOps, type NodesView } from '../../src/schemas/admin/cluster.ts'
import type { AdminClient } from '../admin/admin-client.ts'
import { sum, type NodeLoad, type Transfer } from './plan.ts'
import type { SkippedNode, Survey } from './rebalancer.ts'
import { rebalanceOps } from '../../src/schemas/admin/rebalance.ts'

/** Asks every member for its counts, because the loads in the member list lag behind and omit small changes. */
export async function surveyCluster(client: AdminClient): Promise<Survey> {
  const { nodes } = await client.call(clusterOps.nodes)
  const results = await Promise.all(nodes.map(node => surveyNode(client, node)))
  return {
    nodes: results.filter(result => 'workers' in result),
    skipped: results.filter(result => 'reason' in result),
  }
}

export async function requestStep(client: AdminClient, { from, ...body }: Transfer): Promise<number> {
  return (await client.viaProxy(from).call(rebalanceOps.step, body)).done
}

async function surveyNode(
  client: AdminClient,
  { nodeId, state, promotedReplica }: NodesView['nodes'][number],
): Promise<NodeLoad | SkippedNode> {
  if (promotedReplica !== undefined) return { nodeId, reason: 'promoted-replica' }
  if (state !== 'ready') return { nodeId, reason: state }
  const loadOf = (member: string) => client.viaProxy(member).call(rebalanceOps.load)
  try {
    const first = await loadOf(nodeId)
    const workers = await Promise.all(
      first.workers.map(async worker => {
        const { connected, offline } = worker === nodeId ? first : await loadOf(worker)
        return { nodeId: worker, connected, offline }
      }),
    )
    const connected = sum(workers, worker => worker.connected)
    return { nodeId, connected, offline: sum(workers, worker => worker.offline), workers }
  } catch {
    return { nodeId, reason: 'unreachable' }
  }
}

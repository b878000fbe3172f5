/** The admin requests of a rebalance. The node named by `--admin` proxies them to the other members. */
import type { NodesView } from '../../src/admin/routes/control-schemas.ts'
import type { RebalanceLoad } from '../../core/ports/operator/rebalancing.ts'
import { UnknownRouteError, type AdminClient } from '../admin/admin-client.ts'
import { fetchNodes } from '../admin/admin-requests.ts'
import { sum, type NodeLoad, type Transfer } from './plan.ts'
import type { SkippedNode, Survey } from './rebalancer.ts'

const PATH = '/api/v1/rebalance'

/** Asks every member for its counts, because the loads in the member list lag behind and omit small changes. */
export async function surveyCluster(client: AdminClient): Promise<Survey> {
  const { nodes } = await fetchNodes(client)
  const results = await Promise.all(nodes.map(node => surveyNode(client, node)))
  return {
    nodes: results.filter(result => 'workers' in result),
    skipped: results.filter(result => 'reason' in result),
  }
}

export async function requestStep(client: AdminClient, { from, ...body }: Transfer): Promise<number> {
  const answer = await client
    .viaProxy(from)
    .ask<{ done: number }>({ path: PATH, method: 'POST', body, mark: 'done' })
  return answer.done
}

async function surveyNode(
  client: AdminClient,
  { nodeId, state, standIn }: NodesView['nodes'][number],
): Promise<NodeLoad | SkippedNode> {
  if (standIn !== undefined) return { nodeId, reason: 'promoted-replica' }
  if (state !== 'ready') return { nodeId, reason: state }
  const loadOf = (member: string): Promise<RebalanceLoad> =>
    client.viaProxy(member).ask({ path: PATH, mark: 'workers' })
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
  } catch (error) {
    return { nodeId, reason: error instanceof UnknownRouteError ? 'too-old' : 'unreachable' }
  }
}

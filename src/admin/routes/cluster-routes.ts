/** The members of the cluster, and moving clients between members. */
import type { LeaderCensus } from '../../../core/ports/operator/node-control.ts'
import { clusterOps } from '../../schemas/admin/cluster.ts'
import { drainOps } from '../../schemas/admin/drain.ts'
import { rebalanceOps } from '../../schemas/admin/rebalance.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { refuse } from '../admin-error.ts'

const DRAIN_REFUSALS = {
  'not-serving': 'this node is starting or stopping; retry when /ready returns 200',
  alone:
    'no other member is ready to receive the sessions of this node; start or repair another node first, or force the drain and leave them on this disk',
} as const

const FORGET_REFUSALS = {
  member: 'that node is a member or is joining; drain it if it holds sessions, and stop it first',
  'goes-on':
    'that node has an in-sync replica and will fail over, so it need not be forgotten: see grapevine status. --force discards its sessions, unless the failover has begun',
  unknown: 'the cluster does not know that node, and this node stores nothing for it; check the node id',
} as const

export function addClusterRoutes(
  api: AdminApi,
  { source, control, rebalancing, etcdStatus }: NodePorts,
): void {
  api.serve(clusterOps, {
    nodes() {
      const { cluster, members, offline } = source.clusterStatus()
      return { cluster, nodes: members, offline }
    },
    async forgetNode({ nodeId, force }) {
      const outcome = await control.forgetNode(nodeId, force)
      if (outcome === 'forgotten') return { forgotten: nodeId }
      if (outcome === 'over') return { forgotten: nodeId, hadNothing: true }
      refuse(outcome === 'unknown' ? 'NODE_UNKNOWN' : 'NODE_LIVE', FORGET_REFUSALS[outcome])
    },
    leader() {
      const census = control.census()
      return { ...control.leader(), duties: control.leaderDuties(), census: census && censusView(census) }
    },
    etcd: async () => (await etcdStatus?.()) ?? { members: [], warnings: [] },
  })
  api.serve(drainOps, {
    show: () => control.drainStatus(),
    start({ ratePerSecond, force }) {
      const answer = control.drain({ ratePerSecond, isForced: force })
      return answer.isStarted ? answer.status : refuse('DRAIN_REFUSED', DRAIN_REFUSALS[answer.refusal])
    },
    cancel: () => control.cancelDrain(),
  })
  api.serve(rebalanceOps, {
    load: () => rebalancing.load(),
    async step(step) {
      const answer = await rebalancing.step(step)
      if ('done' in answer) return answer
      const fault =
        answer.refusal === 'source-not-ready'
          ? `${api.nodeId} is starting, draining or stopping`
          : `${step.to} is not another ready node that ${api.nodeId} can reach`
      refuse('REBALANCE_REFUSED', `${fault}; see grapevine nodes`)
    },
  })
}

function censusView({ sessionsOfNode, ...census }: LeaderCensus) {
  const counts = sessionsOfNode && Array.from(sessionsOfNode, ([nodeId, sessions]) => ({ nodeId, sessions }))
  return { ...census, sessions: counts?.sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1)) }
}

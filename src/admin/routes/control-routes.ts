import type { NodeControl } from '../../../core/ports/operator/node-control.ts'
import {
  drainRequestSchema,
  drainStatusSchema,
  drainStatusView,
  leaderSchema,
  leaderView,
  forgetQuerySchema,
  forgottenSchema,
  nodePathSchema,
  nodesSchema,
  nodesView,
  sessionDetailsSchema,
  sessionDetailsView,
  sessionPageSchema,
  sessionPageView,
  sessionPathSchema,
  sessionsQuerySchema,
  type SessionDetailsView,
} from './control-schemas.ts'
import type { Caller } from '../callers.ts'
import { sendClusterPage, sendPageUnknown } from '../cluster-listing.ts'
import { INVALID_ADDRESS, normalized } from './client-address.ts'
import { sendError } from '../route-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const REFUSALS = {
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

/** Adds the routes for nodes, the leader, sessions and draining. */
export function addControlRoutes(api: AdminApi, control: NodeControl): void {
  api.get('/api/v1/nodes', 'List the members of the cluster', { response: nodesSchema }, () =>
    nodesView(api.clusterStatus()),
  )
  api.delete(
    '/api/v1/nodes/:nodeId',
    'Discard, on all members, the data kept for a permanently lost node',
    { params: nodePathSchema, query: forgetQuerySchema, response: forgottenSchema },
    async ({ params, query }, reply) => {
      const outcome = await control.forgetNode(params.nodeId, query.force)
      if (outcome === 'forgotten') return { nodeId: api.nodeId(), forgotten: params.nodeId }
      if (outcome === 'over') return { nodeId: api.nodeId(), forgotten: params.nodeId, hadNothing: true }
      return outcome === 'unknown'
        ? sendError(reply, 'NODE_UNKNOWN', FORGET_REFUSALS.unknown)
        : sendError(reply, 'NODE_LIVE', FORGET_REFUSALS[outcome])
    },
  )
  api.get('/api/v1/leader', 'Show the leader of the cluster', { response: leaderSchema }, () =>
    leaderView(api.nodeId(), control.leader(), control.leaderDuties(), control.census()),
  )
  addSessionRoutes(api, control)
  addDrainRoutes(api, control)
}

function addSessionRoutes(api: AdminApi, control: NodeControl): void {
  const listing = { path: '/api/v1/sessions', field: 'sessions' }
  api.get(
    listing.path,
    'List the sessions of this node or of all nodes, paginated',
    { query: sessionsQuerySchema, response: sessionPageSchema },
    (request, reply) => {
      const { next, all, address: given, connected, ...query } = request.query
      const address = given === undefined ? undefined : normalized({ by: 'address', value: given })?.value
      if (given !== undefined && address === undefined)
        return sendError(reply, 'BAD_REQUEST', INVALID_ADDRESS)
      if (all === true) return sendClusterPage(api, listing, request, reply)
      const page =
        next === undefined
          ? control.sessions({ ...query, connected, ...(address && { address }) })
          : control.moreSessions(next)
      return page === undefined ? sendPageUnknown(reply) : sessionPageView(api.nodeId(), page)
    },
  )
  const details = async (clientId: string, caller: Caller | undefined): Promise<SessionDetailsView> =>
    sessionDetailsView(api.nodeId(), await control.session(clientId), caller)
  api.get(
    '/api/v1/sessions/:clientId',
    'Show a session on any node',
    { params: sessionPathSchema, response: sessionDetailsSchema },
    ({ params: { clientId }, caller }) => details(clientId, caller),
  )
  api.get(
    '/api/v1/session',
    'Show a session on any node, also for client ids that cannot be in a path ("." and "..")',
    { query: sessionPathSchema, response: sessionDetailsSchema },
    ({ query: { clientId }, caller }) => details(clientId, caller),
  )
}

function addDrainRoutes(api: AdminApi, control: NodeControl): void {
  const response = drainStatusSchema
  api.get('/api/v1/drain', 'Show the drain progress of this node', { response }, () =>
    drainStatusView(api.nodeId(), control.drainStatus()),
  )
  api.post(
    '/api/v1/drain',
    'Start migrating the clients and sessions of this node to the other nodes',
    { body: drainRequestSchema, response: drainStatusSchema, statuses: [202] },
    ({ body: { ratePerSecond, force } }, reply) => {
      const answer = control.drain({ ratePerSecond, isForced: force })
      return answer.isStarted
        ? reply.code(202).send(drainStatusView(api.nodeId(), answer.status))
        : sendError(reply, 'DRAIN_REFUSED', REFUSALS[answer.refusal])
    },
  )
  api.delete('/api/v1/drain', 'Cancel the drain and accept clients again', { response }, () =>
    drainStatusView(api.nodeId(), control.cancelDrain()),
  )
}

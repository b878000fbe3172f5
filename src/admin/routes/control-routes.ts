import type { FastifyInstance } from 'fastify'
import type { NodeControl } from '../../../core/ports/operator/node-control.ts'
import type { NodeStatusSource } from '../../../core/ports/operator/node-status.ts'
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
  type DrainRequest,
  type ForgetQuery,
  type SessionDetailsView,
  type SessionsQuery,
} from './control-schemas.ts'
import type { Caller } from '../callers.ts'
import { sendClusterPage, sendPageUnknown } from '../cluster-listing.ts'
import type { AskMember } from '../member-proxy.ts'
import { INVALID_ADDRESS, normalized } from './client-address.ts'
import { responseSchemas, routeSpec, sendError } from '../route-schemas.ts'

interface NodeIdParameter {
  readonly nodeId: string
}

interface ClientIdParameter {
  readonly clientId: string
}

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
export function addControlRoutes(
  app: FastifyInstance,
  source: NodeStatusSource,
  control: NodeControl,
  askMember: AskMember,
): void {
  const nodeId = (): string => source.clusterStatus().nodeId
  app.get('/api/v1/nodes', routeSpec('List the members of the cluster', { 200: nodesSchema }), () =>
    nodesView(source.clusterStatus()),
  )
  app.delete<{ Params: NodeIdParameter; Querystring: ForgetQuery }>(
    '/api/v1/nodes/:nodeId',
    routeSpec(
      'Discard, on all members, the data kept for a permanently lost node',
      { 200: forgottenSchema },
      { params: nodePathSchema, querystring: forgetQuerySchema },
    ),
    async ({ params, query }, reply) => {
      const outcome = await control.forgetNode(params.nodeId, query.force)
      if (outcome === 'forgotten') return { nodeId: nodeId(), forgotten: params.nodeId }
      if (outcome === 'over') return { nodeId: nodeId(), forgotten: params.nodeId, hadNothing: true }
      return outcome === 'unknown'
        ? sendError(reply, 'NODE_UNKNOWN', FORGET_REFUSALS.unknown)
        : sendError(reply, 'NODE_LIVE', FORGET_REFUSALS[outcome])
    },
  )
  app.get('/api/v1/leader', routeSpec('Show the leader of the cluster', { 200: leaderSchema }), () =>
    leaderView(nodeId(), control.leader(), control.leaderDuties(), control.census()),
  )
  addSessionRoutes(app, source, control, askMember)
  addDrainRoutes(app, control, nodeId)
}

function addSessionRoutes(
  app: FastifyInstance,
  source: NodeStatusSource,
  control: NodeControl,
  askMember: AskMember,
): void {
  const nodeId = (): string => source.clusterStatus().nodeId
  const listing = { path: '/api/v1/sessions', field: 'sessions' }
  app.get<{ Querystring: SessionsQuery }>(
    listing.path,
    routeSpec(
      'List the sessions of this node or of all nodes, paginated',
      { 200: sessionPageSchema },
      { querystring: sessionsQuerySchema },
    ),
    (request, reply) => {
      const { next, all, address: given, connected, ...query } = request.query
      const address = given === undefined ? undefined : normalized({ by: 'address', value: given })?.value
      if (given !== undefined && address === undefined)
        return sendError(reply, 'BAD_REQUEST', INVALID_ADDRESS)
      if (all === true) return sendClusterPage(listing, source.clusterStatus(), askMember, request, reply)
      const page =
        next === undefined
          ? control.sessions({ ...query, connected, ...(address && { address }) })
          : control.moreSessions(next)
      return page === undefined ? sendPageUnknown(reply) : sessionPageView(nodeId(), page)
    },
  )
  const details = async (clientId: string, caller: Caller | undefined): Promise<SessionDetailsView> =>
    sessionDetailsView(nodeId(), await control.session(clientId), caller)
  app.get<{ Params: ClientIdParameter }>(
    '/api/v1/sessions/:clientId',
    routeSpec('Show a session on any node', { 200: sessionDetailsSchema }, { params: sessionPathSchema }),
    ({ params: { clientId }, caller }) => details(clientId, caller),
  )
  app.get<{ Querystring: ClientIdParameter }>(
    '/api/v1/session',
    routeSpec(
      'Show a session on any node, also for client ids that cannot be in a path ("." and "..")',
      { 200: sessionDetailsSchema },
      { querystring: sessionPathSchema },
    ),
    ({ query: { clientId }, caller }) => details(clientId, caller),
  )
}

function addDrainRoutes(app: FastifyInstance, control: NodeControl, nodeId: () => string): void {
  const response = responseSchemas({ 200: drainStatusSchema })
  app.get('/api/v1/drain', { schema: { summary: 'Show the drain progress of this node', response } }, () =>
    drainStatusView(nodeId(), control.drainStatus()),
  )
  app.post<{ Body: DrainRequest }>(
    '/api/v1/drain',
    routeSpec(
      'Start migrating the clients and sessions of this node to the other nodes',
      { 202: drainStatusSchema },
      { body: drainRequestSchema },
    ),
    ({ body: { ratePerSecond, force } }, reply) => {
      const answer = control.drain({ ratePerSecond, isForced: force })
      return answer.isStarted
        ? reply.code(202).send(drainStatusView(nodeId(), answer.status))
        : sendError(reply, 'DRAIN_REFUSED', REFUSALS[answer.refusal])
    },
  )
  app.delete(
    '/api/v1/drain',
    { schema: { summary: 'Cancel the drain and accept clients again', response } },
    () => drainStatusView(nodeId(), control.cancelDrain()),
  )
}

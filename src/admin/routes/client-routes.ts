import type { FastifyReply, FastifyRequest } from 'fastify'
import { z } from 'zod'
import type {
  ClientControl,
  RemovalRefusal,
  SessionRemoval,
} from '../../../core/ports/operator/client-control.ts'
import type { RoutingControl } from '../../schemas/admin/routing-control.ts'
import { coverageShape } from '../ask-cluster.ts'
import { sendClusterPage, sendPageUnknown } from '../cluster-listing.ts'
import type { AdminErrorCode } from '../error-codes.ts'
import { sendError } from '../route-schemas.ts'
import { dryRunSchema, qosSchema, responderSchema } from '../../schemas/admin/common-schemas.ts'
import { sessionPageSchema, sessionPathSchema, sessionsQuerySchema } from './control-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const subscribersQuerySchema = z.strictObject({
  topic: z.string().describe('A topic name, without wildcards.'),
  limit: sessionsQuerySchema.shape.limit,
  next: sessionsQuerySchema.shape.next,
})

const subscribersSchema = z
  .object({
    nodeId: responderSchema,
    subscribers: z.array(
      z.object({
        clientId: z.string(),
        nodeId: z
          .string()
          .optional()
          .describe('The owner of the session; absent in the listing of one node.'),
        filter: z.string().describe('As subscribed, including any $share/GROUP/ prefix.'),
        qos: qosSchema,
        connected: z.boolean(),
        denied: z.boolean().describe('Whether the ACL keeps the client from reading the topic.'),
      }),
    ),
    next: sessionPageSchema.shape.next,
    ...z.object(coverageShape).partial().shape,
  })
  .describe('The subscriptions that match a topic.')

const deletionSchema = sessionPathSchema.extend({ dryRun: dryRunSchema })
const unsubscriptionSchema = deletionSchema.extend({
  filter: z.string().min(1).describe('Exactly as subscribed.'),
})

const removedSchema = z
  .object({
    nodeId: z.string().describe('The node or worker that owns the session.'),
    clientId: z.string(),
    dryRun: z.boolean(),
    connected: z.boolean().describe('Whether the client was connected.'),
    subscriptions: z.number().describe('Subscriptions removed.'),
    queued: z.number().describe('Queued messages removed, those in flight included.'),
  })
  .describe('What was removed, or would be without dryRun.')

export type SubscribersView = z.output<typeof subscribersSchema>
export type RemovedView = z.output<typeof removedSchema>

interface ClientPorts {
  readonly control: { readonly clients: ClientControl }
  readonly routing: Pick<RoutingControl, 'topicFault'>
}

const REFUSALS: Readonly<Record<RemovalRefusal, readonly [code: AdminErrorCode, message: string]>> = {
  'no-session': ['SESSION_UNKNOWN', 'no session has that client id'],
  'no-subscription': ['SUBSCRIPTION_UNKNOWN', 'the session has no subscription with exactly that filter'],
  internal: ['BAD_REQUEST', 'that session belongs to a queue, a connector or the embedding program'],
  unavailable: [
    'SESSION_UNAVAILABLE',
    'the session is migrating, or its owner is not ready; nothing was changed',
  ],
}

/** Adds the routes that list a topic's subscribers, and that remove a session or a subscription. */
export function addClientRoutes(api: AdminApi, ports: ClientPorts): void {
  addSubscriberRoutes(api, ports)
  addRemovalRoutes(api, ports)
}

function addSubscriberRoutes(api: AdminApi, { control: { clients }, routing }: ClientPorts): void {
  const here = { path: '/api/v1/subscribers/here', field: 'subscribers' }
  const spec = { query: subscribersQuerySchema, response: subscribersSchema }
  const refuse = (topic: string, reply: FastifyReply): FastifyReply | undefined => {
    const fault = routing.topicFault(topic)
    return fault === undefined ? undefined : sendError(reply, 'TOPIC_INVALID', `the topic ${fault}`)
  }
  api.get(
    here.path,
    'List the subscribers of a topic on this node, paginated',
    spec,
    ({ query: { topic, limit, next } }, reply) => {
      if (refuse(topic, reply) !== undefined) return reply
      const page = next === undefined ? clients.subscribers(topic, limit) : clients.moreSubscribers(next)
      if (page === undefined) return sendPageUnknown(reply)
      return { nodeId: api.nodeId(), subscribers: page.items, next: page.next ?? null }
    },
  )
  api.get(
    '/api/v1/subscribers',
    'List the subscribers of a topic on all nodes, paginated',
    spec,
    (request, reply) => refuse(request.query.topic, reply) ?? sendClusterPage(api, here, request, reply),
  )
}

function addRemovalRoutes(api: AdminApi, { control: { clients } }: ClientPorts): void {
  const remove = async (
    { method, url, query, caller }: FastifyRequest<{ Querystring: SessionRemoval }>,
    reply: FastifyReply,
  ) => {
    const outcome = await clients.remove(query)
    if (typeof outcome === 'string') return sendError(reply, ...REFUSALS[outcome])
    if (!('owner' in outcome)) return { nodeId: api.nodeId(), ...query, ...outcome }
    // `isWorker` marks a request for this member alone, which is not forwarded again.
    if (caller === undefined || caller.isWorker === true) return sendError(reply, ...REFUSALS.unavailable)
    const { owner } = outcome
    const response = await api.askMember(owner, { method, url, caller: { ...caller, isWorker: true } })
    if (response === undefined)
      return sendError(
        reply,
        'MEMBER_SILENT',
        `${owner}, which owns the session, did not respond; check the session when it is back or has failed over`,
      )
    if (response.status === 404 && response.body.includes('"NOT_FOUND"'))
      return sendError(
        reply,
        'SESSION_UNAVAILABLE',
        `${owner}, which owns the session, must be upgraded first`,
      )
    return reply.code(response.status).type(response.type).send(response.body)
  }
  api.delete(
    '/api/v1/session',
    'Disconnect a client on any node, and end its session as if it had expired',
    { query: deletionSchema, response: removedSchema },
    remove,
  )
  api.delete(
    '/api/v1/session/subscriptions',
    'Remove a subscription of a session on any node; the client is not told',
    { query: unsubscriptionSchema, response: removedSchema },
    remove,
  )
}

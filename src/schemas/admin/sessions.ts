import { z } from 'zod'
import {
  fullClientId,
  fullFilter,
  fullName,
  localClientId,
  localFilter,
  localName,
  localTopic,
} from '../../../core/directory/tenant-names.ts'
import { limits } from '../../../core/limits.ts'
import {
  coverageShape,
  dryRunSchema,
  payloadShape,
  qosSchema,
  responseSchema,
  timeSchema,
} from './common-schemas.ts'
import { operation, type TenantMapping, type WorkerViews } from './operation.ts'

export const PAGE_SESSIONS_MAX = 1000
const PAGE_SESSIONS_DEFAULT = 100
/** Maximum length of the `next` cursor, which joins one cursor per worker of each listed node. */
const NEXT_LENGTH_MAX = 16_384

const connectionSchema = z
  .object({
    protocol: z.string().describe('The MQTT version: 3.1, 3.1.1 or 5.0.'),
    sinceMs: timeSchema,
    listener: z.string().optional().describe('The name of its entry in mqtt.listeners, if any.'),
    keepAliveSeconds: z.number().describe('The keep-alive in effect; 0 if there is none.'),
    inflightMax: z
      .number()
      .describe('Its in-flight window, from its Receive Maximum and sessions.inflightMax.'),
    packetBytesMax: z.number().optional().describe('Its Maximum Packet Size, if it set one.'),
    topicAliasMax: z.number().describe('Topic aliases that the node may use towards the client.'),
    authenticationMethod: z.string().optional(),
  })
  .describe('The connection, if the client is connected to the responding node.')

const willSchema = z
  .object({
    topic: z.string(),
    qos: qosSchema,
    retain: z.boolean(),
    delaySeconds: z.number(),
    messageExpirySeconds: z.number().optional(),
    ...payloadShape,
    properties: z
      .array(z.object({ name: z.string(), value: z.string() }))
      .describe('Its other MQTT 5 properties; empty unless the caller is an operator.'),
  })
  .describe('The will of the connection, or of the last one while its delay runs.')

export const localSessionSchema = z
  .object({
    clientId: z.string(),
    nodeId: z.string().optional().describe('The owner, in a listing of all nodes.'),
    username: z
      .string()
      .optional()
      .describe('The user of the last login, or the name that a connected anonymous client gave.'),
    connected: z.boolean(),
    remote: z.string().nullable().describe('Address and port of the client; null while it is not connected.'),
    limited: z
      .boolean()
      .describe('Whether the client exceeds a rate limit (`limits`) and is throttled or refused.'),
    subscriptions: z.number(),
    queued: z.number().describe('Messages at QoS ≥ 1 for the client, those in flight included.'),
    inflight: z.number().describe('Messages at QoS ≥ 1 sent and not acknowledged.'),
    dropped: z
      .number()
      .optional()
      .describe(
        'Messages dropped for the client since its owner started or received the session; absent before 0.4.0.',
      ),
    expiryIntervalSeconds: z
      .number()
      .describe('Session expiry interval; with 0 the session ends with its connection.'),
    disconnectedAtMs: timeSchema.nullable(),
  })
  .describe('A session as its owner sees it.')

export const unresponsiveWorkersSchema = z
  .array(z.string())
  .optional()
  .describe('Nodes or workers that did not respond, whose sessions are missing.')

const sessionMessageSchema = z.object({
  topic: z
    .string()
    .nullable()
    .describe('Null after PUBREC, when only the rest of the QoS 2 exchange remains.'),
  qos: z.number().describe('The QoS of the delivery.'),
  packetId: z.number().nullable().describe('Null unless the message is in flight.'),
  expiresAtMs: z
    .number()
    .optional()
    .describe(
      'Unix time in milliseconds at which the message expires. An expired message is listed until it is removed, but not sent.',
    ),
  ...payloadShape,
})

const sessionContentsSchema = z.object({
  subscriptions: z.array(
    z.object({
      filter: z.string(),
      qos: z.number(),
      noLocal: z.boolean(),
      retainAsPublished: z.boolean(),
      identifier: z.number().nullable().describe('The Subscription Identifier.'),
    }),
  ),
  inflight: z.array(sessionMessageSchema).describe('Messages that were sent and not acknowledged.'),
  queued: z.array(sessionMessageSchema).describe('Messages that wait to be sent, in delivery order.'),
})

const sessionPageSchema = z
  .object({
    nodeId: z.string().describe('The responding node, which owns these sessions unless `all` is set.'),
    sessions: z.array(localSessionSchema),
    next: z
      .string()
      .nullable()
      .describe('Single-use cursor for the next page; null on the last page. Pages may be short or empty.'),
    unresponsive: unresponsiveWorkersSchema,
    outdated: coverageShape.outdated.optional(),
  })
  .describe('Sessions of the responding node, or of all nodes.')

const sessionDetailsSchema = responseSchema('A session on any node.', {
  clientId: z.string(),
  owner: z
    .object({
      nodeId: z.string(),
      incarnation: z.number(),
      live: z.boolean().describe('Whether that incarnation of the node is a member now.'),
      adminUrl: z
        .string()
        .nullable()
        .describe('Admin URL that returns `local`; null if the node is not a member.'),
      token: z
        .object({ epoch: z.number(), revision: z.number() })
        .describe('Fencing token; increases with every change of owner.'),
      how: z
        .string()
        .describe(
          'How the owner acquired the session: new, reconnect, moved, clean, owner-lost or reclaimed.',
        ),
      from: z.string().nullable().describe('The previous owner, if it was another node.'),
      sinceMs: z.number().describe('When the session was last claimed, Unix time in milliseconds.'),
      expiryIntervalSeconds: z.number().describe('Session expiry interval, as last recorded.'),
      recordBytes: z.number().describe('Size of the key and value of its record in the coordination store.'),
    })
    .nullable()
    .describe('The owner according to the coordination store; null if there is none.'),
  local: localSessionSchema.nullable().describe('Details of the session, if the responding node holds it.'),
  connection: connectionSchema.optional(),
  will: willSchema.optional(),
  contents: sessionContentsSchema
    .optional()
    .describe(
      `The first ${limits.shownSubscriptionsMax} subscriptions and up to ${limits.shownMessagesMax} messages of each kind, if the responding node holds the session; \`local\` has the totals.`,
    ),
  unresponsive: unresponsiveWorkersSchema,
})

export const sessionsQuerySchema = z.strictObject({
  prefix: z.string().max(limits.clientIdBytesMax).default('').describe('Only client ids with this prefix.'),
  connected: z
    .boolean()
    .optional()
    .describe('Only connected sessions if true, only offline sessions if false.'),
  limited: z.boolean().optional().describe('If true, only clients that exceed a rate limit (`limits`).'),
  user: z.string().min(1).optional().describe('Only the sessions of this user.'),
  address: z
    .string()
    .optional()
    .describe('Only clients connected from this IP address or network, such as 10.0.0.0/8.'),
  all: z.boolean().optional().describe('List the sessions of all nodes. Repeat it with `next`.'),
  limit: z.int().min(1).max(PAGE_SESSIONS_MAX).default(PAGE_SESSIONS_DEFAULT).describe('Maximum page size.'),
  next: z
    .string()
    .max(NEXT_LENGTH_MAX)
    .optional()
    .describe('Cursor from the previous page; the other parameters of that listing still apply.'),
})

const clientIdSchema = z.string().min(1).describe('Any client id, percent-encoded.')
export const sessionPathSchema = z.strictObject({ clientId: clientIdSchema })

const subscribersQuerySchema = z.strictObject({
  topic: z.string().describe('A topic name, without wildcards.'),
  limit: sessionsQuerySchema.shape.limit,
  next: sessionsQuerySchema.shape.next,
})

const subscribersSchema = responseSchema('The subscriptions that match a topic.', {
  subscribers: z.array(
    z.object({
      clientId: z.string(),
      nodeId: z.string().optional().describe('The owner of the session; absent in the listing of one node.'),
      filter: z.string().describe('As subscribed, including any $share/GROUP/ prefix.'),
      qos: qosSchema,
      connected: z.boolean(),
      denied: z.boolean().describe('Whether the ACL keeps the client from reading the topic.'),
    }),
  ),
  next: sessionPageSchema.shape.next,
  ...z.object(coverageShape).partial().shape,
})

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

const releasedSchema = removedSchema
  .pick({ nodeId: true, clientId: true, connected: true })
  .describe('The session, which the next user to connect with its client id resumes.')

export type ReleasedView = z.output<typeof releasedSchema>
export type SubscribersView = z.output<typeof subscribersSchema>
export type RemovedView = z.output<typeof removedSchema>
export type LocalSessionView = z.output<typeof localSessionSchema>
export type SessionPageView = z.output<typeof sessionPageSchema>
export type SessionDetailsView = z.output<typeof sessionDetailsSchema>
export type SessionContentsView = z.output<typeof sessionContentsSchema>

const tenant: TenantMapping = {
  names: { clientId: fullClientId, prefix: fullClientId, user: fullName, filter: fullFilter },
  others: ['all', 'address', 'connected', 'limited', 'limit', 'next', 'dryRun'],
  response: {
    clientId: localClientId,
    username: localName,
    topic: localTopic,
    filter: localFilter,
    adminUrl: () => undefined,
  },
}

const details = { scope: 'node', merge: mergeDetails, tenant, response: sessionDetailsSchema } as const
const removal = { scope: 'owner', tenant, response: removedSchema, timeoutMs: 15_000 } as const
const subscribers = { query: subscribersQuerySchema, response: subscribersSchema, items: 'subscribers' }

export const sessionOps = {
  list: operation('GET /api/v1/sessions', {
    summary: 'List the sessions of this node or of all nodes, paginated',
    scope: 'node',
    tenant: { ...tenant, defaults: { prefix: '' } },
    query: sessionsQuerySchema,
    response: sessionPageSchema,
    items: 'sessions',
  }),
  showByPath: operation('GET /api/v1/sessions/:clientId', {
    summary: 'Show a session on any node',
    ...details,
    params: sessionPathSchema,
  }),
  show: operation('GET /api/v1/session', {
    summary: 'Show a session on any node, also for client ids that cannot be in a path ("." and "..")',
    ...details,
    query: sessionPathSchema,
  }),
  delete: operation('DELETE /api/v1/session', {
    summary: 'Disconnect a client on any node, and end its session as if it had expired',
    ...removal,
    query: deletionSchema,
  }),
  unsubscribe: operation('DELETE /api/v1/session/subscriptions', {
    summary: 'Remove a subscription of a session on any node; the client is not told',
    ...removal,
    query: unsubscriptionSchema,
  }),
  release: operation('DELETE /api/v1/session/binding', {
    summary: "Release a client id from its session's user, and keep the session's subscriptions and messages",
    ...removal,
    response: releasedSchema,
    query: sessionPathSchema,
  }),
  subscribersHere: operation('GET /api/v1/subscribers/here', {
    summary: 'List the subscribers of a topic on this node, paginated',
    scope: 'node',
    ...subscribers,
  }),
  subscribers: operation('GET /api/v1/subscribers', {
    summary: 'List the subscribers of a topic on all nodes, paginated',
    scope: 'cluster',
    ...subscribers,
  }),
}

/** Takes the details from the worker that holds the session, and the other fields from the first worker. */
function mergeDetails(views: WorkerViews<SessionDetailsView>): SessionDetailsView {
  const { local, contents, connection, will } = views.find(view => view.local !== null) ?? views[0]
  return { ...views[0], local, contents, connection, will }
}

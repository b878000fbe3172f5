import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import { qosSchema, responseSchema } from './common-schemas.ts'
import { operation } from './operation.ts'

const PAGE_PATTERNS_MAX = 1000
const PAGE_PATTERNS_DEFAULT = 100
const TEXT_MAX = 65_535

const rateSchema = z.number().describe('Measured false positive rate of the Bloom filter of that node.')
const incarnationSchema = z
  .number()
  .nullable()
  .describe(
    'The incarnation that announced this interest; null for the last known interest of an offline node.',
  )
const sequenceSchema = z
  .number()
  .nullable()
  .describe('Sequence number of the last change that the responding node has applied.')

const reasonSchema = z
  .union([
    z.object({ kind: z.literal('pattern'), filter: z.string() }),
    z.object({ kind: z.literal('exact'), falsePositiveRate: rateSchema }),
    z.object({ kind: z.literal('group'), group: z.string(), filter: z.string(), members: z.number() }),
    z.object({ kind: z.literal('unknown') }),
    z.object({ kind: z.literal('cut') }),
  ])
  .describe(
    'pattern: a wildcard filter matches. exact: the Bloom filter of the node matches. group: the node has members of a shared ' +
      'subscription. unknown: its interest is unknown, so it receives everything. cut: it has too many wildcards to match.',
  )

const recipientNodeSchema = z.object({
  nodeId: z.string(),
  incarnation: incarnationSchema,
  sequence: sequenceSchema,
  known: z.boolean(),
  presence: z.enum(['member', 'away', 'forgotten']),
  linkUp: z.boolean(),
  waiting: z.number().describe('Publications at QoS ≥ 1 it has not accepted.'),
  outboxMessages: z.number(),
  outboxBytes: z.number(),
  throughOutbox: z
    .boolean()
    .describe('Whether its messages go through an outbox on the disk of the responding node.'),
  reasons: z.array(reasonSchema),
  reasonsLeftOut: z.number(),
})

const groupRefusalSchema = z.enum(['denied', 'too-large'])

const groupSchema = z.object({
  group: z.string(),
  filter: z.string(),
  members: z.array(
    z.object({
      nodeId: z.string(),
      members: z
        .number()
        .describe(
          'Connected group members, or all if none is connected. Approximate above 16 for other nodes.',
        ),
      connected: z.boolean().describe('Whether the members are connected. Connected members are preferred.'),
      live: z.boolean(),
    }),
  ),
  chosenNode: z.string().nullable().describe('Null if the node is chosen at random for each message.'),
  chosenClient: z.string().nullable().describe('The chosen group member, if it is on the responding node.'),
  clientHere: z
    .string()
    .nullable()
    .describe(
      'The local group member that would receive it if this node were chosen; null if there is none or the choice is random.',
    ),
  refusal: groupRefusalSchema.optional().describe('Present if no member on any node can take the message.'),
  because: z.string().describe('Human-readable reason.'),
})

const clientSchema = z.object({
  clientId: z.string(),
  filters: z.array(z.string()),
  qos: qosSchema.describe('The QoS of the delivery.'),
  noLocal: z.boolean(),
  skipped: z
    .boolean()
    .describe('Whether the client would be skipped because it is the publisher (No Local).'),
  denied: z.boolean().describe('Whether the client would be skipped because the ACL denies it the topic.'),
  outcome: z.enum(['sent', 'queued', 'not-delivered']).optional().describe('Absent in older releases.'),
  reason: z
    .string()
    .optional()
    .describe('With not-delivered: offline, denied, no-local, too-large, full, or that of `stopped`.'),
  detail: z.string().optional().describe('Human-readable reason for the outcome.'),
})

const remoteClientsSchema = z.object({
  total: z.number(),
  clients: z.array(clientSchema.extend({ nodeId: z.string() })),
})

const nodeRecipientsSchema = remoteClientsSchema
  .extend({
    publisherFound: z.boolean().describe('True if the publisher has its session here.'),
    publisherDenied: z
      .boolean()
      .describe('True if the publisher has its session here, and the ACL denies it the topic.'),
    refusingGroups: z
      .array(
        z.object({ nodeId: z.string(), group: z.string(), filter: z.string(), refusal: groupRefusalSchema }),
      )
      .describe('The shared subscriptions in which no member here can take the message.'),
    unresponsive: z.array(z.string()).describe('Workers that did not respond.'),
  })
  .describe('What the subscribers on one node would do with a message.')

const explanationSchema = z
  .object({
    nodeId: z.string().describe('The responding node, where the message would be published.'),
    topic: z.string(),
    qos: qosSchema,
    hook: z.boolean().optional().describe('Whether the onPublish hook gets the message, before the rules.'),
    rules: z
      .array(z.object({ name: z.string(), action: z.string(), where: z.string().optional() }))
      .optional()
      .describe('Rules whose filters match, in order. Absent in older releases.'),
    routedTopic: z
      .string()
      .optional()
      .describe('The topic after the rewrites that depend only on the topic. The fields below refer to it.'),
    queues: z
      .array(z.object({ name: z.string(), filter: z.string() }))
      .optional()
      .describe('Durable queues whose filters match, on any node. Absent in older releases.'),
    connectors: z
      .array(z.object({ name: z.string(), type: z.string(), filter: z.string() }))
      .optional()
      .describe(
        'Connectors whose filters match. A link also needs a subscriber in the other cluster. Absent in older releases.',
      ),
    local: z.object({
      total: z.number(),
      clients: z.array(clientSchema),
    }),
    remote: remoteClientsSchema
      .optional()
      .describe('The subscribers on other nodes and workers. Absent in older releases.'),
    unknownPublisher: z
      .string()
      .optional()
      .describe('The publisher, if no session of it was found, so that no ACL was checked.'),
    stopped: z
      .object({ reason: z.enum(['denied', 'hook', 'rule', 'refused', 'too-large']), detail: z.string() })
      .optional()
      .describe('Present if the message would not be routed at all.'),
    unresponsive: z
      .array(z.string())
      .optional()
      .describe('Members whose subscribers are missing from `remote`.'),
    outdated: z
      .array(z.string())
      .optional()
      .describe('Nodes of an older release, whose subscribers are missing too.'),
    nodes: z.object({ total: z.number(), list: z.array(recipientNodeSchema) }),
    nodesLeftOut: z.number().describe('Number of nodes that would not receive the message.'),
    groups: z.object({ total: z.number(), list: z.array(groupSchema) }),
    retained: z
      .object({ bytes: z.number(), qos: qosSchema, expiresAtMs: z.number().nullable() })
      .nullable()
      .describe('The retained message of the topic.'),
    waitsFor: z.array(z.string()).describe('Human-readable conditions for the acknowledgement.'),
  })
  .describe('Where a message would go.')

const routesSchema = z
  .object({
    nodeId: z.string().describe('The responding node, whose view this is.'),
    nodes: z.array(
      z.object({
        nodeId: z.string(),
        self: z.boolean(),
        incarnation: incarnationSchema,
        sequence: sequenceSchema,
        known: z.boolean(),
        member: z.boolean(),
        patterns: z
          .number()
          .describe('Filters with wildcards, shared subscriptions, and filters of queue partitions.'),
        exactFilters: z.number().nullable().describe('Filters without wildcards, as announced by that node.'),
        table: z
          .object({
            bits: z.number().describe('The filter has 2^bits positions.'),
            setPositions: z.number(),
            load: z.number().describe('Share of positions that are set.'),
            estimatedFilters: z.number().describe('Number of topic filters, estimated from the load.'),
            falsePositiveRate: rateSchema,
          })
          .nullable()
          .describe(
            'The Bloom filter of its exact filters; null for the responding node, or if there is none.',
          ),
      }),
    ),
    patterns: z.object({
      total: z.number(),
      offset: z.number(),
      list: z.array(
        z.object({
          nodeId: z.string(),
          group: z.string().nullable().describe('The group of a shared subscription, or null.'),
          filter: z.string(),
          members: z.number(),
        }),
      ),
    }),
  })
  .describe('The interest of each node, as known to the responding node.')

const holdersSchema = responseSchema('The nodes that subscribe to the given filter.', {
  filter: z.string(),
  holders: z.array(
    z.object({
      nodeId: z.string(),
      self: z.boolean(),
      members: z.number(),
      certain: z.boolean(),
      falsePositiveRate: rateSchema,
    }),
  ),
})

const explainQuerySchema = z.strictObject({
  topic: z.string().max(TEXT_MAX).describe('A topic name.'),
  qos: z.enum(['0', '1', '2']).default('1').describe('The QoS of the publish.'),
  publisher: z.string().max(TEXT_MAX).default('').describe('Client id of the publisher.'),
  bytes: z.int().min(0).max(limits.packetBytesMax).default(0).describe('Size of the payload.'),
})

const recipientsQuerySchema = explainQuerySchema.extend({
  except: z.string().max(TEXT_MAX).optional().describe('A member whose subscribers are left out.'),
})

const routesQuerySchema = z.strictObject({
  node: z.string().max(64).optional().describe('Only the patterns of this node.'),
  offset: z.int().min(0).default(0).describe('Number of patterns to skip.'),
  limit: z
    .int()
    .min(1)
    .max(PAGE_PATTERNS_MAX)
    .default(PAGE_PATTERNS_DEFAULT)
    .describe('Maximum number of patterns.'),
})

export type ExplanationView = z.output<typeof explanationSchema>
export type NodeRecipientsView = z.output<typeof nodeRecipientsSchema>
export type RoutesView = z.output<typeof routesSchema>
export type HoldersView = z.output<typeof holdersSchema>

/** Each worker routes by itself, and sees the other workers of its node as further nodes. */
export const routingOps = {
  explain: operation('GET /api/v1/explain', {
    summary: 'Explain how a message would be routed, without publishing it',
    scope: 'cluster',
    query: explainQuerySchema,
    response: explanationSchema,
    // Longer than the wait for a node that does not respond.
    timeoutMs: 15_000,
  }),
  recipientsHere: operation('GET /api/v1/explain/here', {
    summary: 'Explain what the subscribers on this node would do with a message',
    scope: 'node',
    merge: mergeRecipients,
    query: recipientsQuerySchema,
    response: nodeRecipientsSchema,
  }),
  routes: operation('GET /api/v1/routes', {
    summary: 'Show the known interest of each node, with its wildcard filters paginated',
    scope: 'member',
    query: routesQuerySchema,
    response: routesSchema,
  }),
  holders: operation('GET /api/v1/routes/holders', {
    summary: 'List the nodes that subscribe to a given filter',
    scope: 'member',
    query: z.strictObject({ filter: z.string().max(TEXT_MAX).describe('A topic filter.') }),
    response: holdersSchema,
  }),
}

export function mergeRecipients(
  views: readonly NodeRecipientsView[],
  unresponsive: string[],
): NodeRecipientsView {
  return {
    total: views.reduce((sum, { total }) => sum + total, 0),
    clients: views.flatMap(({ clients }) => clients).slice(0, limits.explainedItemsMax),
    refusingGroups: views.flatMap(({ refusingGroups }) => refusingGroups),
    publisherFound: views.some(({ publisherFound }) => publisherFound),
    publisherDenied: views.some(({ publisherDenied }) => publisherDenied),
    unresponsive,
  }
}

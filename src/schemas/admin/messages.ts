import { z } from 'zod'
import { fullTopic, localTopic } from '../../../core/directory/tenant-names.ts'
import { limits } from '../../../core/limits.ts'
import { dryRunSchema, qosSchema, responderSchema, responseSchema, withheldSchema } from './common-schemas.ts'
import { operation, type TenantMapping } from './operation.ts'

const TOPIC_LENGTH_MAX = 65_535
const PAGE_MESSAGES_MAX = 1000
const PAGE_MESSAGES_DEFAULT = 100

const topicSchema = z.string().max(TOPIC_LENGTH_MAX)
const encodingSchema = z.enum(['text', 'base64'])

const publishRequestSchema = z.strictObject({
  topic: topicSchema.describe('A topic name, without wildcards.'),
  payload: z.string().default(''),
  encoding: encodingSchema.default('text').describe('Encoding of the payload; use base64 for binary data.'),
  qos: qosSchema.default(0),
  retain: z
    .boolean()
    .default(false)
    .describe('Retain the message. With an empty payload, this deletes the retained message.'),
})

const publishedSchema = responseSchema('The message has been routed to the subscribers on all nodes.', {
  topic: z.string(),
  accepted: z
    .boolean()
    .describe('False if a lagging node has not accepted the message yet; it will still receive it.'),
})

const publishOutcomeSchema = publishedSchema
  .extend({
    dropped: z
      .string()
      .optional()
      .describe(
        'Present if the hook or a rule dropped the message, and says which. A rule may have published copies.',
      ),
    routedTopic: z.string().optional().describe('Present if the hook or a rule changed the topic.'),
  })
  .describe('The message has been routed to the subscribers on all nodes, unless it was dropped.')

const retainedMessageSchema = z.object({
  topic: z.string(),
  qos: qosSchema,
  bytes: z.number().describe('Size of the payload.'),
  publishedAtMs: z.number().nullable().describe('Unix time in milliseconds; null for $SYS messages.'),
  expiresAtMs: z.number().nullable().describe('Unix time in milliseconds; null if it never expires.'),
})

const retainedPageSchema = responseSchema(
  'Retained messages, in no particular order. Every node has them all.',
  {
    messages: z.array(retainedMessageSchema),
    next: z
      .string()
      .nullable()
      .describe('Single-use cursor for the next page; null on the last page. Pages may be short or empty.'),
  },
)

const retainedWithPayloadSchema = retainedMessageSchema
  .extend({
    nodeId: responderSchema,
    payload: z
      .string()
      .nullable()
      .describe('Null if the payload is withheld, or stored only on nodes that are unreachable.'),
    encoding: encodingSchema,
    withheld: withheldSchema,
  })
  .describe('The retained message of a topic.')

const retainedQuerySchema = z.strictObject({
  filter: topicSchema.default('#').describe('A topic filter. Use $SYS/# for broker statistics.'),
  text: topicSchema.default('').describe('Only topics that contain this text, ignoring case.'),
  limit: z.int().min(1).max(PAGE_MESSAGES_MAX).default(PAGE_MESSAGES_DEFAULT).describe('Maximum page size.'),
  next: z
    .string()
    .max(64)
    .optional()
    .describe('Cursor from the previous page; the other parameters of that listing still apply.'),
})

const retainedDeletionSchema = z.strictObject({
  topic: topicSchema.optional().describe('One topic. Give either this or `filter`.'),
  filter: topicSchema.optional().describe('A topic filter.'),
  dryRun: dryRunSchema,
  next: retainedQuerySchema.shape.next.describe(
    'Cursor from the previous response. Repeat the other parameters with it.',
  ),
})

const retainedDeletedSchema = publishedSchema
  .extend({
    topic: z.string().describe('The topic or filter.'),
    count: z
      .number()
      .optional()
      .describe('With `filter` or `dryRun`: the messages that this request deleted or would delete.'),
    next: z
      .string()
      .nullable()
      .optional()
      .describe('Cursor that continues the deletion; null when it is complete.'),
  })
  .describe('The deletions have been routed to all nodes.')

export type RetainedDeletedView = z.output<typeof retainedDeletedSchema>
export type PublishedView = z.output<typeof publishOutcomeSchema>
export type RetainedPageView = z.output<typeof retainedPageSchema>
export type WholeRetainedView = z.output<typeof retainedWithPayloadSchema>

const tenant: TenantMapping = {
  names: { topic: fullTopic, filter: fullTopic },
  others: ['payload', 'encoding', 'qos', 'retain', 'text', 'limit', 'next', 'dryRun'],
  response: { topic: localTopic, routedTopic: localTopic, filter: localTopic },
}

export const messageOps = {
  publish: operation('POST /api/v1/publish', {
    summary: 'Publish a message, bypassing ACLs',
    scope: 'member',
    tenant,
    body: publishRequestSchema,
    // Exceeds the base64 size of the largest configurable payload.
    bodyBytesMax: 2 * limits.packetBytesMax,
    response: publishOutcomeSchema,
    statuses: [200, 202],
  }),
  listRetained: operation('GET /api/v1/retained', {
    summary: 'List retained messages without their payloads',
    scope: 'member',
    tenant: { ...tenant, defaults: { filter: '#' } },
    query: retainedQuerySchema,
    response: retainedPageSchema,
    items: 'messages',
  }),
  showRetained: operation('GET /api/v1/retained/message', {
    summary: 'Show the retained message of a topic',
    scope: 'member',
    tenant,
    query: z.strictObject({ topic: topicSchema }),
    response: retainedWithPayloadSchema,
  }),
  deleteRetained: operation('DELETE /api/v1/retained', {
    summary: 'Delete retained messages by publishing empty ones, which subscribers receive',
    scope: 'member',
    tenant,
    query: retainedDeletionSchema,
    response: retainedDeletedSchema,
    statuses: [200, 202],
    timeoutMs: 30_000,
  }),
}

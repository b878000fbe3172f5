import { z } from 'zod'
import type { RetainedMessage } from '../../../core/ports/operator/message-control.ts'
import { dryRunSchema, qosSchema, responderSchema } from '../../schemas/admin/common-schemas.ts'
import type { Page } from '../../../core/ports/operator/page.ts'

const TOPIC_LENGTH_MAX = 65_535
const PAGE_MESSAGES_MAX = 1000
const PAGE_MESSAGES_DEFAULT = 100

const topicSchema = z.string().max(TOPIC_LENGTH_MAX)
const encodingSchema = z.enum(['text', 'base64'])

export const publishRequestSchema = z.strictObject({
  topic: topicSchema.describe('A topic name, without wildcards.'),
  payload: z.string().default(''),
  encoding: encodingSchema.default('text').describe('Encoding of the payload; use base64 for binary data.'),
  qos: qosSchema.default(0),
  retain: z
    .boolean()
    .default(false)
    .describe('Retain the message. With an empty payload, this deletes the retained message.'),
})

export const publishedSchema = z
  .object({
    nodeId: responderSchema,
    topic: z.string(),
    accepted: z
      .boolean()
      .describe('False if a lagging node has not accepted the message yet; it will still receive it.'),
  })
  .describe('The message has been routed to the subscribers on all nodes.')

const retainedMessageSchema = z.object({
  topic: z.string(),
  qos: qosSchema,
  bytes: z.number().describe('Size of the payload.'),
  publishedAtMs: z.number().nullable().describe('Unix time in milliseconds; null for $SYS messages.'),
  expiresAtMs: z.number().nullable().describe('Unix time in milliseconds; null if it never expires.'),
})

export const retainedPageSchema = z
  .object({
    nodeId: responderSchema,
    messages: z.array(retainedMessageSchema),
    next: z
      .string()
      .nullable()
      .describe('Single-use cursor for the next page; null on the last page. Pages may be short or empty.'),
  })
  .describe('Retained messages, in no particular order. Every node has them all.')

export const retainedWithPayloadSchema = retainedMessageSchema
  .extend({
    nodeId: responderSchema,
    payload: z
      .string()
      .nullable()
      .describe('Null if the payload is stored only on nodes that are unreachable.'),
    encoding: encodingSchema,
  })
  .describe('The retained message of a topic.')

export const retainedQuerySchema = z.strictObject({
  filter: topicSchema.default('#').describe('A topic filter. Use $SYS/# for broker statistics.'),
  text: topicSchema.default('').describe('Only topics that contain this text, ignoring case.'),
  limit: z.int().min(1).max(PAGE_MESSAGES_MAX).default(PAGE_MESSAGES_DEFAULT).describe('Maximum page size.'),
  next: z
    .string()
    .max(64)
    .optional()
    .describe('Cursor from the previous page; the other parameters of that listing still apply.'),
})

export const retainedTopicSchema = z.strictObject({ topic: topicSchema })

export const retainedDeletionSchema = z.strictObject({
  topic: topicSchema.optional().describe('One topic. Give either this or `filter`.'),
  filter: topicSchema.optional().describe('A topic filter.'),
  dryRun: dryRunSchema,
  next: retainedQuerySchema.shape.next.describe(
    'Cursor from the previous response. Repeat the other parameters with it.',
  ),
})

export const retainedDeletedSchema = publishedSchema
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
export type PublishedView = z.output<typeof publishedSchema>
export type RetainedPageView = z.output<typeof retainedPageSchema>
export type WholeRetainedView = z.output<typeof retainedWithPayloadSchema>

export function retainedPageView(nodeId: string, { items, next }: Page<RetainedMessage>): RetainedPageView {
  return { nodeId, messages: items.map(retainedView), next: next ?? null }
}

export function retainedView(message: RetainedMessage): RetainedPageView['messages'][number] {
  const { topic, qos, bytes, publishedAtMs, expiresAtMs } = message
  return { topic, qos, bytes, publishedAtMs: publishedAtMs ?? null, expiresAtMs: expiresAtMs ?? null }
}

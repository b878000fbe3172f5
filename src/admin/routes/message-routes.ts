import { isUtf8 } from 'node:buffer'
import type { FastifyReply } from 'fastify'
import type {
  MessageControl,
  OperatorMessage,
  PublishOutcome,
} from '../../../core/ports/operator/message-control.ts'
import { limits } from '../../../core/limits.ts'
import type { RoutingControl } from '../../schemas/admin/routing-control.ts'
import {
  publishedSchema,
  publishRequestSchema,
  retainedDeletedSchema,
  retainedDeletionSchema,
  retainedPageSchema,
  retainedPageView,
  retainedQuerySchema,
  retainedTopicSchema,
  retainedView,
  retainedWithPayloadSchema,
} from './message-schemas.ts'
import type { AdminErrorCode } from '../error-codes.ts'
import { sendPageUnknown } from '../cluster-listing.ts'
import { deleteRetained } from '../retained-deletion.ts'
import { sendError } from '../route-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const REFUSALS: Readonly<
  Record<
    Exclude<PublishOutcome, 'accepted' | 'under-way' | object>,
    readonly [code: AdminErrorCode, message: string]
  >
> = {
  'not-serving': [
    'NOT_SERVING',
    'this node is not accepting messages; see /ready for the reason, then retry or use another node',
  ],
  'too-large': ['TOO_LARGE', 'the message is larger than mqtt.packetBytesMax allows'],
  'not-retained': ['NOT_RETAINED', 'mqtt.retainAvailable is false, so nothing is retained'],
  'no-room': [
    'NO_ROOM',
    'no space for another retained message; check retained.messagesMax, retained.bytesMax and free disk space',
  ],
  'no-space': [
    'NO_ROOM',
    'the node is low on disk space or memory and cannot store the message: see grapevine status',
  ],
  'no-queue': ['NOT_QUEUED', 'the durable queue is full, or not declared: see grapevine queues'],
}

const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/

/** Exceeds the base64 size of the largest configurable payload, so that any allowed message can be published as base64. */
const PUBLISH_BODY_BYTES_MAX = 2 * limits.packetBytesMax

/** Adds the routes that publish messages and browse retained messages. */
export function addMessageRoutes(
  api: AdminApi,
  routing: Pick<RoutingControl, 'topicFault' | 'filterFault'>,
  messages: MessageControl,
): void {
  const respond = (reply: FastifyReply, outcome: PublishOutcome, fields: object): FastifyReply => {
    if (typeof outcome === 'object')
      return 'refusal' in outcome
        ? sendError(reply, 'MESSAGE_REFUSED', outcome.refusal)
        : sendError(reply, 'TOPIC_INVALID', outcome.topicFault)
    if (outcome === 'accepted' || outcome === 'under-way') {
      const accepted = outcome === 'accepted'
      return reply.code(accepted ? 200 : 202).send({ nodeId: api.nodeId(), ...fields, accepted })
    }
    return sendError(reply, ...REFUSALS[outcome])
  }
  const publish = async (reply: FastifyReply, message: OperatorMessage): Promise<FastifyReply> =>
    respond(reply, await messages.publish(message, reply.request.method === 'DELETE'), {
      topic: message.topic,
    })
  api.post(
    '/api/v1/publish',
    'Publish a message, bypassing ACLs',
    {
      body: publishRequestSchema,
      response: publishedSchema,
      statuses: [200, 202],
      bodyLimit: PUBLISH_BODY_BYTES_MAX,
    },
    ({ body: { payload, encoding, ...message } }, reply) => {
      if (encoding === 'base64' && !BASE64.test(payload))
        return sendError(reply, 'BAD_REQUEST', 'the payload is not valid base64')
      const bytes = Buffer.from(payload, encoding === 'base64' ? 'base64' : 'utf8')
      return publish(reply, { ...message, payload: bytes })
    },
  )
  api.get(
    '/api/v1/retained',
    'List retained messages without their payloads',
    { query: retainedQuerySchema, response: retainedPageSchema },
    ({ query }, reply) => {
      const fault = routing.filterFault(query.filter)
      if (fault !== undefined) return sendError(reply, 'TOPIC_INVALID', `the filter ${fault}`)
      const page = query.next === undefined ? messages.retained(query) : messages.moreRetained(query.next)
      return page === undefined ? sendPageUnknown(reply) : retainedPageView(api.nodeId(), page)
    },
  )
  api.get(
    '/api/v1/retained/message',
    'Show the retained message of a topic',
    { query: retainedTopicSchema, response: retainedWithPayloadSchema },
    async ({ query: { topic } }, reply) => {
      const fault = routing.topicFault(topic)
      if (fault !== undefined) return sendError(reply, 'TOPIC_INVALID', `the topic ${fault}`)
      const found = await messages.retainedAt(topic)
      if (found === undefined)
        return sendError(reply, 'RETAINED_UNKNOWN', 'the topic has no retained message')
      const { payload } = found
      const encoding = payload === undefined || isUtf8(payload) ? 'text' : 'base64'
      const text = payload && Buffer.from(payload).toString(encoding === 'text' ? 'utf8' : 'base64')
      return reply.send({ nodeId: api.nodeId(), ...retainedView(found), payload: text ?? null, encoding })
    },
  )
  api.delete(
    '/api/v1/retained',
    'Delete retained messages by publishing empty ones, which subscribers receive',
    { query: retainedDeletionSchema, response: retainedDeletedSchema, statuses: [200, 202] },
    async ({ query }, reply) => {
      const { topic, filter = topic, dryRun } = query
      if (filter === undefined || (topic !== undefined && query.filter !== undefined))
        return sendError(reply, 'BAD_REQUEST', 'give either topic or filter')
      if (topic !== undefined && !dryRun)
        return publish(reply, { topic, payload: Buffer.alloc(0), qos: 1, retain: true })
      const fault = topic === undefined ? routing.filterFault(filter) : routing.topicFault(topic)
      if (fault !== undefined) return sendError(reply, 'TOPIC_INVALID', `the topic or filter ${fault}`)
      const progress = await deleteRetained(messages, { ...query, filter })
      if (progress === undefined) return sendPageUnknown(reply)
      const { outcome, count, next = null } = progress
      return respond(reply, outcome, { topic: filter, count, next })
    },
  )
}

import { isUtf8 } from 'node:buffer'
import type { FastifyReply } from 'fastify'
import { messageOps } from '../../schemas/admin/messages.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { checkTopic, refuse, type Refusal } from '../admin-error.ts'
import { refusePage } from '../cluster-listing.ts'
import { deleteRetained } from '../retained-deletion.ts'
import type { PublishChanges, PublishOutcome } from '../../schemas/admin/message-control.ts'

const REFUSALS: Record<Exclude<PublishOutcome, 'accepted' | 'under-way' | object>, Refusal> = {
  'not-serving': [
    'NOT_SERVING',
    'this node is not accepting messages; see /ready for the reason, then retry or use another node',
  ],
  'too-large': ['TOO_LARGE', 'the message is larger than mqtt.packetBytesMax allows'],
  'not-retained': ['NOT_RETAINED', 'mqtt.retainAvailable is false, so nothing is retained'],
  'no-room': [
    'NO_ROOM',
    'no space for another retained message; check retained.messagesMax, retained.bytesMax, free disk space and any tenant quota',
  ],
  'no-space': [
    'NO_ROOM',
    'a backlog is at its share of the disk or not available yet, or a node is low on disk space or memory: see grapevine status',
  ],
  'no-queue': ['NOT_QUEUED', 'the durable queue is full, or not declared: see grapevine queues'],
}

const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/

export function addMessageRoutes(api: AdminApi, { routing, messages }: NodePorts): void {
  api.serve(messageOps, {
    async publish({ payload, encoding, ...message }, { reply }) {
      if (encoding === 'base64' && !BASE64.test(payload))
        refuse('BAD_REQUEST', 'the payload is not valid base64')
      const bytes = Buffer.from(payload, encoding === 'base64' ? 'base64' : 'utf8')
      const changes: PublishChanges = {}
      const outcome = await messages.publish({ ...message, payload: bytes }, false, changes)
      return { ...published(message.topic, outcome, reply), ...changes }
    },
    listRetained(query) {
      checkTopic('filter', routing.filterFault(query.filter))
      const page = query.next === undefined ? messages.retained(query) : messages.moreRetained(query.next)
      return page === undefined ? refusePage() : { messages: page.items, next: page.next }
    },
    async showRetained({ topic }, { caller }) {
      checkTopic('topic', routing.topicFault(topic))
      const { payload, ...message } =
        (await messages.retainedAt(topic)) ?? refuse('RETAINED_UNKNOWN', 'the topic has no retained message')
      if (caller?.role !== 'operator') return { ...message, payload: null, encoding: 'text', withheld: true }
      const encoding = payload === undefined || isUtf8(payload) ? 'text' : 'base64'
      const text = payload && Buffer.from(payload).toString(encoding === 'text' ? 'utf8' : 'base64')
      return { ...message, payload: text, encoding }
    },
    async deleteRetained(query, { reply }) {
      const { topic, filter = topic, dryRun } = query
      if (filter === undefined || (topic !== undefined && query.filter !== undefined))
        refuse('BAD_REQUEST', 'give either topic or filter')
      if (topic !== undefined && !dryRun) {
        const empty = { topic, payload: Buffer.alloc(0), qos: 1, retain: true } as const
        return published(topic, await messages.publish(empty, true), reply)
      }
      checkTopic(
        'topic or filter',
        topic === undefined ? routing.filterFault(filter) : routing.topicFault(topic),
      )
      const { outcome, count, next } = (await deleteRetained(messages, { ...query, filter })) ?? refusePage()
      return { ...published(filter, outcome, reply), count, next }
    },
  })
}

/** Refuses the request if nothing was published. */
function published(topic: string, outcome: PublishOutcome, reply: FastifyReply) {
  if (typeof outcome === 'object') {
    if ('refusal' in outcome) refuse('MESSAGE_REFUSED', outcome.refusal)
    refuse('TOPIC_INVALID', outcome.topicFault)
  }
  if (outcome === 'under-way') void reply.code(202)
  else if (outcome !== 'accepted') refuse(...REFUSALS[outcome])
  return { topic, accepted: outcome === 'accepted' }
}

import { setTimeout as delay } from 'node:timers/promises'
import { z } from 'zod'
import { queueOptions, queueSchema } from '../../schemas/queue-schema.ts'
import type { QueueControl } from '../../../core/ports/queues.ts'
import { askCluster } from '../ask-cluster.ts'
import type { Caller } from '../callers.ts'
import {
  isComplete,
  messageViewOf,
  overflowOf,
  statusViewOf,
  sumOf,
  unreportedPartitions,
  viewOf,
} from './queue-views.ts'
import { errorBody, sendError } from '../route-schemas.ts'
import {
  deletedSchema,
  hereSchema,
  lookSchema,
  nameSchema,
  queueViewSchema,
  queuesSchema,
  redriveSchema,
  republishSchema,
  resizeSchema,
  updateSchema,
  type QueueLookView,
  type QueuesHereView,
  type QueueView,
} from './queue-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

function partitionsUnknown(members: readonly string[]): ReturnType<typeof errorBody> {
  return errorBody(
    'PARTITIONS_UNKNOWN',
    `${members.join(', ')}: unreachable, or too old for partitioned queues; reconnect or upgrade these nodes first`,
  )
}

function badRequest({ issues }: z.ZodError): ReturnType<typeof errorBody> {
  return errorBody(
    'BAD_REQUEST',
    issues.map(({ path, message }) => `${path.join('.')}: ${message}`).join('; '),
  )
}

const UPDATE_REFUSALS = {
  invalid: 'BAD_REQUEST',
  fixed: 'QUEUE_OPTION_FIXED',
  unsupported: 'QUEUE_UPDATE_UNSUPPORTED',
} as const

const ROUTED_TIMEOUT_MS = 5000
const PEEK_MAX = 50
const UNKNOWN = errorBody('QUEUE_UNKNOWN', 'there is no queue of that name, or its owner is unreachable')
const NOT_DECLARED = errorBody(
  'QUEUE_UNKNOWN',
  'there is no queue of that name; a consumer group is named QUEUE@GROUP',
)
const BUSY = errorBody(
  'QUEUE_BUSY',
  'an earlier resize is not complete: the old partitions are not empty, or an offline node may have messages for them; wait until `grapevine queues show` lists only the new partitions',
)
const POLL_MS = 50

/** Adds the routes that list, create, change and delete durable queues. */
export function addQueueRoutes(api: AdminApi, queues: QueueControl): void {
  const statuses = async (
    caller: Caller | undefined,
    onSilent?: (silent: string[]) => void,
  ): Promise<ReadonlyMap<string, NonNullable<QueueView['status']>>> => {
    const members = new Set([api.nodeId(), ...api.clusterStatus().members.map(member => member.nodeId)])
    const { views, silent } = await askCluster<QueuesHereView>(api, '/api/v1/queues/here', caller, [
      ...members,
    ])
    if (silent.length > 0) onSilent?.(silent)
    const declared = new Map(queues.declared().map(queue => [queue.name, queue]))
    const byName = Map.groupBy(
      views.flatMap(view => view.queues),
      ({ name }) => name,
    )
    return new Map([...byName].map(([name, all]) => [name, sumOf(all, declared.get(name))]))
  }
  /**
   * Polls until the queue's owners have applied its latest update and every node routes to the queue, or until `ROUTED_TIMEOUT_MS` passes.
   * Returns undefined if the queue is no longer declared.
   */
  const whenRouted = async (name: string, caller: Caller | undefined): Promise<QueueView | undefined> => {
    for (const endMs = performance.now() + ROUTED_TIMEOUT_MS; ;) {
      const declaration = queues.declared().find(queue => queue.name === name)
      const view = declaration && viewOf(declaration, await statuses(caller))
      if (view === undefined || view.status?.isRouted === true || performance.now() >= endMs) return view
      await delay(POLL_MS)
    }
  }
  const unreachableOf = (name: string, status: QueueView['status']): { unreachablePartitions?: number } => {
    const declaration = queues.declared().find(queue => queue.name === name)
    const count = declaration === undefined ? 0 : unreportedPartitions(declaration, status)
    return count === 0 ? {} : { unreachablePartitions: count }
  }
  api.get('/api/v1/queues/here', 'Durable queues of this node', { response: hereSchema }, () => ({
    nodeId: api.nodeId(),
    queues: queues.here().map(statusViewOf),
  }))
  api.get(
    '/api/v1/queues',
    'Durable queues of the cluster',
    { response: queuesSchema },
    async ({ caller }) => {
      let silent: string[] | undefined
      const found = await statuses(caller, names => (silent = names))
      return { nodeId: api.nodeId(), queues: queues.declared().map(queue => viewOf(queue, found)), silent }
    },
  )
  api.put(
    '/api/v1/queues/:name',
    'Create a durable queue; responds once every node routes messages to it',
    { params: nameSchema, body: z.strictObject(queueOptions), response: queueViewSchema, statuses: [201] },
    async ({ params: { name }, body, caller }, reply) => {
      // Apply the checks that JSON Schema cannot express, such as valid topic filters.
      const { error } = queueSchema.safeParse({ ...body, name })
      if (error !== undefined) return reply.code(400).send(badRequest(error))
      if (body.deadLetters === name)
        return sendError(reply, 'BAD_REQUEST', 'deadLetters: a queue cannot be its own dead-letter queue')
      const outcome = await queues.declare({ ...body, name })
      if (outcome === 'exists')
        return sendError(
          reply,
          'QUEUE_EXISTS',
          'a queue of that name exists; change it with grapevine queues update, or delete it first',
        )
      if (outcome === 'full')
        return sendError(reply, 'QUEUES_MAX', 'there are too many queues; delete some first')
      if (outcome === 'no-tenant')
        return sendError(
          reply,
          'TENANT_UNKNOWN',
          'the name before the colon is not a tenant; create it with grapevine tenants set',
        )
      if (outcome !== 'declared') return reply.code(409).send(partitionsUnknown(outcome))
      const view = await whenRouted(name, caller)
      return view === undefined
        ? sendError(reply, 'QUEUE_UNKNOWN', 'the queue was deleted while it was being created')
        : reply.code(201).send(view)
    },
  )
  api.post(
    '/api/v1/queues/:name/update',
    'Change options of a durable queue and keep its messages; responds once its owners have applied them',
    { params: nameSchema, body: updateSchema, response: queueViewSchema },
    async ({ params: { name }, body, caller }, reply) => {
      // Validate again with zod, because the route's JSON Schema cannot check topic filters and queue names.
      const { error } = updateSchema.safeParse(body)
      if (error !== undefined) return reply.code(400).send(badRequest(error))
      const { force, ...changes } = body
      const declaration = queues.declared().find(queue => queue.name === name)
      if (declaration === undefined) return reply.code(404).send(NOT_DECLARED)
      if (changes.maxBytes !== undefined && force !== true) {
        const overflow = overflowOf(declaration, changes.maxBytes, (await statuses(caller)).get(name))
        const advice =
          'try again later, or use --force ("force": true) to drop the oldest messages that do not fit'
        if (overflow !== undefined) return sendError(reply, 'QUEUE_TOO_LARGE', `${overflow}; ${advice}`)
      }
      const outcome = await queues.update(name, changes)
      if (typeof outcome !== 'string')
        return sendError(reply, UPDATE_REFUSALS[outcome.refusal], outcome.message)
      return (
        (outcome === 'unknown' ? undefined : await whenRouted(name, caller)) ??
        reply.code(404).send(NOT_DECLARED)
      )
    },
  )
  api.post(
    '/api/v1/queues/:name/resize',
    'Change the number of partitions; an ordered queue delivers its existing messages first',
    { params: nameSchema, body: resizeSchema, response: queueViewSchema },
    async ({ params: { name }, body: { partitions }, caller }, reply) => {
      const outcome = await queues.resize(name, partitions)
      if (outcome === 'busy') return reply.code(409).send(BUSY)
      if (typeof outcome !== 'string') return reply.code(409).send(partitionsUnknown(outcome))
      return (
        (outcome === 'unknown' ? undefined : await whenRouted(name, caller)) ?? reply.code(404).send(UNKNOWN)
      )
    },
  )
  api.get(
    '/api/v1/queues/:name/here',
    'The first messages of a queue that this node owns',
    { params: nameSchema, response: lookSchema },
    ({ params: { name } }, reply) => {
      const messages = queues.look(name, PEEK_MAX)
      return messages === undefined
        ? reply.code(404).send(UNKNOWN)
        : { nodeId: api.nodeId(), messages: messages.map(messageViewOf) }
    },
  )
  api.get(
    '/api/v1/queues/:name/messages',
    'The first messages of a queue on any node',
    { params: nameSchema, response: lookSchema },
    async ({ params: { name }, caller }, reply) => {
      const status = (await statuses(caller)).get(name)
      const url = `/api/v1/queues/${name}/here`
      const owners = new Set(status?.partitions.map(partition => partition.nodeId))
      const looks = await Promise.all(
        Array.from(owners, async owner => {
          const answer = caller && (await api.askMember(owner, { url, caller }))
          return answer?.status === 200 ? (JSON.parse(answer.body) as QueueLookView).messages : []
        }),
      )
      if (status === undefined) return reply.code(404).send(UNKNOWN)
      const messages = looks.flat().sort((a, b) => a.position - b.position)
      return { nodeId: status.nodeId, messages: messages.slice(0, PEEK_MAX) }
    },
  )
  api.post(
    '/api/v1/queues/:name/republish',
    'Republish the messages of a queue to their original topics, and remove them',
    { params: nameSchema, response: republishSchema },
    async ({ params: { name }, caller }, reply) => {
      const status = (await statuses(caller)).get(name)
      if (status === undefined) return reply.code(404).send(UNKNOWN)
      const published = await queues.republish(name, status.messages)
      return {
        nodeId: api.nodeId(),
        published,
        remaining: status.messages - published,
        ...unreachableOf(name, status),
      }
    },
  )
  api.post(
    '/api/v1/queues/:name/redrive',
    'Return the dead letters in a queue to their source queues, and to no other queue or subscriber',
    { params: nameSchema, response: redriveSchema },
    async ({ params: { name }, caller }, reply) => {
      const found = await statuses(caller)
      const status = found.get(name)
      if (status === undefined) return reply.code(404).send(UNKNOWN)
      // Redrive only to available queues: a node acknowledges and drops a forwarded message for a queue that it does not hold.
      const available = queues.declared().filter(queue => isComplete(queue, found.get(queue.name)))
      const sources = new Set(available.map(queue => queue.name))
      return {
        nodeId: api.nodeId(),
        ...(await queues.redrive(name, status.messages, sources)),
        ...unreachableOf(name, status),
      }
    },
  )
  api.delete(
    '/api/v1/queues/:name',
    'Delete a durable queue and its messages',
    { params: nameSchema, response: deletedSchema },
    async ({ params: { name } }, reply) =>
      (await queues.delete(name)) ? { nodeId: api.nodeId(), deleted: name } : reply.code(404).send(UNKNOWN),
  )
}

import { z } from 'zod'
import { localClientId, localName } from '../../../core/directory/tenant-names.ts'
import { limits } from '../../../core/limits.ts'
import { queueOptions, queueSchema } from '../queue-schema.ts'
import { coverageShape, responseSchema, withheldSchema } from './common-schemas.ts'
import { operation } from './operation.ts'

const declarationSchema = z.object(queueSchema.shape)

const statusSchema = z.object({
  nodeId: z.string().describe('The owner of the queue, or the comma-separated owners of its partitions.'),
  oldestMs: z
    .number()
    .nullable()
    .describe('Time since the oldest message was enqueued; null if the queue is empty.'),
  messages: z.number().describe('Messages that have not been acknowledged.'),
  bytes: z.number(),
  inflight: z.number().describe('Messages in flight to consumers.'),
  again: z.number().describe('Messages that await a retry, or a consumer that accepts their size.'),
  parked: z.number().describe('Dead letters that the dead-letter queue has not accepted yet.'),
  consumers: z.array(
    z.object({
      clientId: z.string(),
      nodeId: z.string().describe('The node that the consumer is connected to.'),
      inflight: z.number(),
      isSilent: z.boolean().describe('The consumer timed out, and receives no messages until it responds.'),
      isReader: z.boolean().describe('A stream reader, which removes no messages.'),
    }),
  ),
  done: z
    .number()
    .describe(
      'This counter and the next four restart when a node opens a partition. A resize does not reset them.',
    ),
  refused: z.number(),
  deadLetters: z.number(),
  dropped: z.number().describe('Dropped because the queue was full.'),
  expired: z.number().describe('Discarded because of maxAgeMs or their Message Expiry Interval.'),
  paused: z
    .object({
      reason: z
        .enum(['migration', 'resize'])
        .describe(
          'migration: earlier messages are still on other nodes. resize: the old partitions are not empty.',
        ),
      nodeIds: z.array(z.string()).describe('The nodes that a migration waits for.'),
    })
    .optional()
    .describe('Present while an ordered queue withholds messages to keep their order.'),
  isRouted: z
    .boolean()
    .describe(
      'Whether the owner has applied the latest update, and every node routes matching messages to the queue.',
    ),
})

const partitionSchema = statusSchema.extend({
  partition: z.string().optional().describe('The name of the partition, if the queue has several.'),
  revision: z
    .number()
    .optional()
    .describe('How many updates of the queue the owner has applied; absent if it runs an older release.'),
})

const unresponsiveSchema = coverageShape.unresponsive
  .optional()
  .describe('Nodes or workers that did not respond, whose partitions are missing; absent if all responded.')

const hereSchema = responseSchema('The queues that the responding node owns.', {
  queues: z.array(partitionSchema.extend({ name: z.string() })),
  unresponsive: unresponsiveSchema,
})

const queueViewSchema = declarationSchema.extend({
  maxBytes: z.int().describe('The size limit of the queue.'),
  sharesDisk: z
    .literal(true)
    .optional()
    .describe(
      'Set if the queue has no limit of its own. `maxBytes` is then its current share of the responding node’s disk.',
    ),
  usage: z
    .literal('dead-letters')
    .optional()
    .describe('Set for a default dead-letter queue, which is trimmed at its share of the disk.'),
  isConnector: z
    .literal(true)
    .optional()
    .describe(
      'Set if the queue is the backlog of the connector of the same name, and cannot be changed here.',
    ),
  status: statusSchema
    .extend({
      partitions: z
        .array(partitionSchema)
        .describe('The reachable partitions; the totals of the queue are their sum.'),
    })
    .nullable()
    .describe('Null if the owner is unreachable or the queue is being created.'),
})

const queuesSchema = responseSchema('Every durable queue of the cluster.', {
  queues: z.array(queueViewSchema),
  unresponsive: unresponsiveSchema,
})

const originSchema = z.object({
  source: z.string().describe('The queue that dead-lettered the message, webhook/NAME or mqtt3/refused.'),
  reason: z.string().describe('rejected, failed, attempts-max, deliveries-max or too-large.'),
  error: z
    .string()
    .optional()
    .describe('The error of the destination or consumer, if it gave one. Viewers get `[redacted]`.'),
})

const causesShape = {
  examined: z.number().describe('The number of messages that were read, oldest first.'),
  causes: z
    .array(
      originSchema.extend({ count: z.number(), topic: z.string().describe('The topic of one of them.') }),
    )
    .describe('The dead letters among those messages, the most frequent cause first.'),
}

const lookSchema = z
  .object({
    nodeId: z.string().describe('The owner of the queue.'),
    messages: z.array(
      z.object({
        position: z.number(),
        topic: z.string(),
        state: z.enum(['waiting', 'under-way', 'again', 'parked']),
        attempts: z.number().describe('Delivery attempts so far.'),
        bytes: z.number(),
        payload: z.string().describe('The start of the payload; empty if it is withheld.'),
        encoding: z.enum(['text', 'base64']),
        withheld: withheldSchema,
        deadLetter: originSchema.optional(),
      }),
    ),
  })
  .describe('The first messages of a queue.')

const unreachableSchema = z
  .number()
  .optional()
  .describe('Partitions whose owners did not respond, and whose messages are not counted.')

const republishSchema = responseSchema(
  'The messages of the queue were republished to their original topics.',
  {
    published: z.number().describe('Messages that were republished and removed from the queue.'),
    remaining: z
      .number()
      .optional()
      .describe('Messages that were not republished. Absent in older releases.'),
    unreachablePartitions: unreachableSchema,
  },
)

const redriveSchema = responseSchema('The result of a redrive.', {
  unreachablePartitions: unreachableSchema,
  redriven: z.number().describe('Dead letters that were returned to their source queues and removed.'),
  remaining: z
    .number()
    .describe(
      'Messages that were not returned: their source queue is unknown, deleted, unreachable or full, or the hook or a rule still fails.',
    ),
})

const causesSchema = responseSchema('The dead letters of a queue, by cause.', {
  messages: z.number().describe('All messages in the reachable partitions.'),
  ...causesShape,
  unreachablePartitions: unreachableSchema,
})

const purgeSchema = responseSchema('The result of a purge.', {
  purged: z.number().describe('Messages that were discarded.'),
  unreachablePartitions: z
    .number()
    .optional()
    .describe(
      'Partitions that may still have messages, because they are migrating, or their owners did not respond or run an older release.',
    ),
})

const purgeTargetSchema = z.object({
  id: z.string().max(256),
  below: z.int().optional().describe('The position below which messages are discarded. Default: all.'),
})

/** The body of a queue update. It has no defaults: an omitted option keeps its value. */
export const queueUpdateSchema = z
  .strictObject({
    filters: queueOptions.filters.unwrap(),
    maxBytes: queueOptions.maxBytes.unwrap().nullable(),
    maxAgeMs: queueOptions.maxAgeMs.unwrap().nullable(),
    streamOnly: queueOptions.streamOnly.unwrap(),
    inflightMax: queueOptions.inflightMax.unwrap(),
    ackTimeoutMs: queueOptions.ackTimeoutMs.unwrap(),
    attemptsMax: queueOptions.attemptsMax.unwrap(),
    deliveriesMax: queueOptions.deliveriesMax.unwrap().nullable(),
    deadLetters: queueOptions.deadLetters.unwrap().nullable(),
    ackTopics: queueOptions.ackTopics.unwrap().describe('Must equal the current value.'),
    ordered: queueOptions.ordered.unwrap().describe('Must equal the current value.'),
    partitions: queueOptions.partitions.unwrap().describe('Must equal the current value.'),
    force: z
      .boolean()
      .describe(
        'Lower maxBytes even if stored messages will be dropped, or set streamOnly although the queue has consumers.',
      ),
  })
  .partial()
  .describe('The options to change. Null removes maxBytes, maxAgeMs, deliveriesMax or deadLetters.')
const deletedSchema = responseSchema('The queue and its messages were deleted.', { deleted: z.string() })

export type QueueLookView = z.output<typeof lookSchema>
export type RepublishView = z.output<typeof republishSchema>
export type RedriveView = z.output<typeof redriveSchema>
export type CausesView = z.output<typeof causesSchema>
export type PurgeView = z.output<typeof purgeSchema>
export type QueueView = z.output<typeof queueViewSchema>
export type QueuesView = z.output<typeof queuesSchema>
export type QueuesHereView = z.output<typeof hereSchema>

const params = z.strictObject({ name: queueSchema.shape.name })
/** The timeout is long because a redrive or republish responds only when it has finished. */
const change = { scope: 'cluster', params, timeoutMs: 300_000 } as const

export const queueOps = {
  here: operation('GET /api/v1/queues/here', {
    summary: 'Durable queues of this node',
    scope: 'node',
    merge: views => ({ ...views[0], queues: views.flatMap(({ queues }) => queues) }),
    response: hereSchema,
  }),
  list: operation('GET /api/v1/queues', {
    summary: 'Durable queues of the cluster',
    scope: 'cluster',
    tenant: {
      names: {},
      others: [],
      response: { name: localName, deadLetters: localName, clientId: localClientId },
    },
    response: queuesSchema,
  }),
  create: operation('PUT /api/v1/queues/:name', {
    summary: 'Create a durable queue; responds once every node routes messages to it',
    ...change,
    body: z.strictObject(queueOptions),
    response: queueViewSchema,
    statuses: [201],
  }),
  update: operation('POST /api/v1/queues/:name/update', {
    summary:
      'Change options of a durable queue and keep its messages; responds once its owners have applied them',
    ...change,
    body: queueUpdateSchema,
    response: queueViewSchema,
  }),
  resize: operation('POST /api/v1/queues/:name/resize', {
    summary: 'Change the number of partitions; an ordered queue delivers its existing messages first',
    ...change,
    body: z.strictObject({ partitions: queueOptions.partitions.unwrap() }),
    response: queueViewSchema,
  }),
  // Members of every release send this to each worker that owns a partition, so merging would repeat messages.
  messagesHere: operation('GET /api/v1/queues/:name/here', {
    summary: 'The first messages of a queue that this node owns',
    scope: 'member',
    params,
    response: lookSchema,
  }),
  messages: operation('GET /api/v1/queues/:name/messages', {
    summary: 'The first messages of a queue on any node',
    scope: 'cluster',
    params,
    response: lookSchema,
  }),
  causesHere: operation('GET /api/v1/queues/:name/causes/here', {
    summary: 'The dead letters in the partitions that this node owns, by cause',
    scope: 'member',
    params,
    response: responseSchema('The dead letters of some partitions, by cause.', causesShape),
  }),
  causes: operation('GET /api/v1/queues/:name/causes', {
    summary: 'The dead letters of a queue by source, reason and error',
    scope: 'cluster',
    params,
    response: causesSchema,
    timeoutMs: 10_000,
  }),
  purgeHere: operation('POST /api/v1/queues/:name/purge/here', {
    summary: 'One step of a purge, in the given partitions that this node owns',
    scope: 'member',
    params,
    body: z.strictObject({ partitions: z.array(purgeTargetSchema).max(2 * limits.queuePartitionsMax) }),
    response: responseSchema('The progress of each partition.', {
      partitions: z.array(
        purgeTargetSchema.extend({ below: z.int(), purged: z.number(), isDone: z.boolean() }),
      ),
    }),
  }),
  purge: operation('POST /api/v1/queues/:name/purge', {
    summary: 'Discard the messages of a queue, and keep its options and consumers',
    ...change,
    response: purgeSchema,
    timeoutMs: 3_600_000,
  }),
  republish: operation('POST /api/v1/queues/:name/republish', {
    summary: 'Republish the messages of a queue to their original topics, and remove them',
    ...change,
    response: republishSchema,
  }),
  redrive: operation('POST /api/v1/queues/:name/redrive', {
    summary: 'Return the dead letters in a queue to their source queues, and to no other queue or subscriber',
    ...change,
    response: redriveSchema,
  }),
  delete: operation('DELETE /api/v1/queues/:name', {
    summary: 'Delete a durable queue and its messages',
    scope: 'member',
    params,
    response: deletedSchema,
  }),
}

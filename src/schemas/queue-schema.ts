import { z } from 'zod'
import { limits } from '../../core/limits.ts'
import { isGroupName, isQueueName } from '../../core/queues/queue-names.ts'
import { TENANT_PREFIX, tenantOfName } from '../../core/directory/tenant-names.ts'
import { IDENTIFIER_EXPECTED, integer, milliseconds, topicFilter } from './schema-values.ts'

const queueName = z
  .string()
  .refine(
    isQueueName,
    'expected 1–64 of A-Z a-z 0-9 . _ -, a letter or digit first; for a consumer group, followed by @ and the group name; for a tenant, preceded by TENANT:',
  )

/** The options of a durable queue, other than its name. */
export const queueOptions = {
  filters: z
    .array(
      topicFilter(limits.queueFilterLevelsMax).refine(
        filter => !filter.startsWith('$') || filter.startsWith(TENANT_PREFIX),
        'expected a topic filter that does not begin with $, other than $tenant/',
      ),
    )
    .max(limits.queueFiltersMax)
    .default([])
    .describe('topic filters whose messages are stored in the queue'),
  maxBytes: integer(1024, 2 ** 50)
    .optional()
    .describe(
      'maximum size of unacknowledged messages; beyond it the oldest are dropped and counted. If unset, the queue may grow to its share of the disk, and then refuses publishers',
    ),
  maxAgeMs: integer(1000, 2 ** 50)
    .optional()
    .describe('older messages are discarded (default: no limit)'),
  streamOnly: z
    .boolean()
    .optional()
    .describe(
      'the queue is a log: clients can only read it as $stream/NAME, and at its limit it drops its oldest messages instead of refusing publishers',
    ),
  inflightMax: integer(1, 32_767)
    .default(10)
    .describe('maximum messages in flight per consumer; at most half of its Receive Maximum'),
  ackTimeoutMs: milliseconds
    .default(60_000)
    .describe('time that a consumer has to acknowledge a message before its messages go to other consumers'),
  attemptsMax: integer(1, 1_000_000)
    .default(5)
    .describe(
      'a message refused this often is dead-lettered; without deadLetters it is retried indefinitely',
    ),
  deliveriesMax: integer(1, 1_000_000)
    .optional()
    .describe(
      'a message delivered this often without success is dead-lettered, even if its consumers crashed; the count survives restarts and failovers; requires deadLetters',
    ),
  ackTopics: z
    .boolean()
    .default(false)
    .describe(
      'consumers acknowledge a message by publishing its message-id to $queue/NAME/$ack instead of with PUBACK; $nack and $reject refuse it',
    ),
  ordered: z
    .boolean()
    .default(false)
    .describe('deliver one message at a time per key: the user property partition-key, or else the topic'),
  partitions: integer(1, limits.queuePartitionsMax)
    .default(1)
    .describe('number of partitions; they are spread over the nodes, and messages are assigned by key'),
  deadLetters: queueName
    .refine(name => !isGroupName(name), 'expected a queue, not a consumer group of one')
    .optional()
    .describe(
      'name of the dead-letter queue; without it, rejected messages go to NAME.dead-letters, which drops its oldest messages at its share of the disk',
    ),
}

const name = queueName.describe('queue name; clients subscribe to $queue/NAME')

const deadLettersCheck = z.refine<{ deliveriesMax?: number | undefined; deadLetters?: string | undefined }>(
  ({ deliveriesMax, deadLetters }) => deliveriesMax === undefined || deadLetters !== undefined,
  {
    path: ['deliveriesMax'],
    error: 'requires deadLetters, the queue that receives messages which reach the limit',
  },
)

const namespaceCheck = z.refine<{ name: string; deadLetters?: string | undefined }>(
  queue => tenantOfName(queue.deadLetters ?? queue.name) === tenantOfName(queue.name),
  { path: ['deadLetters'], error: 'must belong to the same tenant as the queue' },
)

/** A queue's declaration, in the admin API or in `queues.declared`. */
export const queueSchema = z.strictObject({ name, ...queueOptions }).check(deadLettersCheck, namespaceCheck)

export const connectorName = z
  .string()
  .refine(
    name => isQueueName(name) && !isGroupName(name) && tenantOfName(name) === undefined,
    IDENTIFIER_EXPECTED,
  )
  .describe('name of the connector and of its queue')

import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import { discardReasons } from '../../../core/losses/discard-reasons.ts'
import { receiverOf } from '../../../core/losses/loss-text.ts'
import type { LossRecord } from '../../../core/ports/storage/loss-journal.ts'
import { coverageShape, responseSchema, timeSchema } from './common-schemas.ts'
import { operation } from './operation.ts'

const REASONS = Object.entries(discardReasons).map(([reason, { because }]) => `${reason}: ${because}.`)

const lossSchema = z.object({
  type: z
    .enum(['client', 'queue', 'group', 'to-node', 'from-node'])
    .describe(
      'The kind of receiver. queue includes connectors. group: a shared subscription. to-node, from-node: messages between nodes, whose subscribers are unknown.',
    ),
  name: z.string().describe('The client id, queue name, $share/ filter or node id.'),
  reason: z.string().describe(REASONS.join(' ')),
  wasSent: z
    .boolean()
    .describe('True if the messages were sent but not acknowledged, so that the receiver may have them.'),
  count: z.number(),
  firstAtMs: timeSchema,
  lastAtMs: timeSchema,
  topics: z.array(z.string()).describe(`Up to ${limits.lossTopicsMax} of the latest topics, oldest first.`),
})

const querySchema = z.object({
  clientId: z.string().optional().describe('Only the losses of this client.'),
  queue: z.string().optional().describe('Only the losses of this queue or connector.'),
})

const completeness = {
  isTruncated: z
    .boolean()
    .describe(`True if only the latest ${limits.listedLossesMax} records are included.`),
  completeSinceMs: z
    .number()
    .nullable()
    .describe(
      'Set if a node is at its limit of records: those whose last loss is older may have been removed.',
    ),
  ...coverageShape,
}

const recordsSchema = responseSchema(
  'The loss records of a node. Two nodes can have a record with the same id.',
  {
    records: z.array(lossSchema.extend({ id: z.string() })),
    ...completeness,
  },
)

const lossesSchema = responseSchema('Discarded messages.', {
  losses: z.array(lossSchema).describe('One entry for each receiver and reason, the most recent first.'),
  ...completeness,
})

export type LossView = z.output<typeof lossSchema>
export type LossRecordsView = z.output<typeof recordsSchema>
export type LossesView = z.output<typeof lossesSchema>

export const lossOps = {
  here: operation('GET /api/v1/losses/here', {
    summary: 'List the loss records of this node',
    scope: 'node',
    merge: (views, unresponsive) => ({ ...views[0], ...mergeRecords(views), unresponsive }),
    query: querySchema,
    response: recordsSchema,
  }),
  list: operation('GET /api/v1/losses', {
    summary: 'List the messages that all nodes have discarded, by receiver and reason',
    scope: 'cluster',
    query: querySchema,
    response: lossesSchema,
  }),
}

export function recordViewOf({
  kind,
  name,
  topics,
  ...rest
}: LossRecord): LossRecordsView['records'][number] {
  return { ...rest, ...receiverOf({ kind, name }), topics: [...topics] }
}

type MergedRecords = Pick<LossRecordsView, 'records' | 'isTruncated' | 'completeSinceMs'>

/** Keeps the current copy of each record, the most recent first. */
export function mergeRecords(views: readonly MergedRecords[]): MergedRecords {
  const copies = views.flatMap(({ records }) => records).sort((a, b) => a.count - b.count)
  const records = [...new Map(copies.map(record => [record.id, record])).values()]
  const limited = views.flatMap(({ completeSinceMs }) => completeSinceMs ?? [])
  return {
    records: records.sort((a, b) => b.lastAtMs - a.lastAtMs).slice(0, limits.listedLossesMax),
    isTruncated: records.length > limits.listedLossesMax || views.some(({ isTruncated }) => isTruncated),
    completeSinceMs: limited.length === 0 ? null : Math.max(...limited),
  }
}

/** Adds up the records of each receiver and reason. They must be in the order of `mergeRecords`. */
export function sumRecords(records: readonly LossView[]): LossView[] {
  const groups = Map.groupBy(
    records,
    ({ type, name, reason, wasSent }) => `${type} ${reason} ${wasSent} ${name}`,
  )
  return Array.from(groups.values(), group => {
    const { type, name, reason, wasSent, lastAtMs } = group[0]!
    const newestTopics = new Set(group.flatMap(({ topics }) => topics.toReversed()))
    return {
      type,
      name,
      reason,
      wasSent,
      count: group.reduce((sum, { count }) => sum + count, 0),
      firstAtMs: Math.min(...group.map(({ firstAtMs }) => firstAtMs)),
      lastAtMs,
      topics: [...newestTopics].slice(0, limits.lossTopicsMax).reverse(),
    }
  })
}

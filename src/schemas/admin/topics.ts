import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import { coverageShape, payloadShape, responseSchema } from './common-schemas.ts'
import { operation, type WorkerViews } from './operation.ts'

export const PREVIEW_BYTES = 80
const TOPICS_MAX = 2000

const querySchema = z.strictObject({
  filter: z.string().max(limits.sampledTopicLengthMax).default('#').describe('A topic filter.'),
  limit: z
    .int()
    .min(1)
    .max(TOPICS_MAX)
    .default(TOPICS_MAX)
    .describe('Number of sampled topics, divided among the nodes and their workers.'),
  topic: z
    .string()
    .max(limits.sampledTopicLengthMax)
    .optional()
    .describe(`This topic gets ${limits.shownPayloadBytesMax} bytes of payload instead of ${PREVIEW_BYTES}.`),
})

const topicsSchema = responseSchema(
  'The latest message of each topic. Sampling starts with the first request and ends 15 s after the last.',
  {
    topics: z.array(
      z.object({
        topic: z.string(),
        count: z.number().describe('Messages sampled on the topic; 0 for a stored retained message.'),
        atMs: z.number().nullable().describe('Unix time in milliseconds; null for $SYS messages.'),
        publisher: z.string().nullable().describe('Client id; null if unknown or not from a client.'),
        qos: z.number(),
        retain: z.boolean(),
        ...payloadShape,
      }),
    ),
    more: z.boolean().describe('True if further topics did not fit; use a narrower filter.'),
    skipped: z.boolean().describe('True if the rate was too high to sample every message.'),
    ...coverageShape,
  },
)

export type TopicsView = z.output<typeof topicsSchema>
export type TopicsQuery = z.output<typeof querySchema>

export const topicOps = {
  here: operation('GET /api/v1/topics/here', {
    summary: 'Sample the messages published on this node',
    scope: 'node',
    divide: divideTopics,
    merge: mergeTopics,
    query: querySchema,
    response: topicsSchema,
  }),
  sample: operation('GET /api/v1/topics', {
    summary: 'Sample the messages published on all nodes, and add retained messages',
    scope: 'cluster',
    query: querySchema,
    response: topicsSchema,
  }),
}

/** Returns the query that asks one of `count` nodes or workers for its share of the topics. */
export function divideTopics(query: TopicsQuery, count: number): TopicsQuery {
  return { ...query, limit: Math.ceil(query.limit / count) }
}

/** Keeps the latest message of each topic, and adds up the counts. A sample replaces a retained message (count 0) from an earlier view. */
export function mergeTopics(views: WorkerViews<TopicsView>): TopicsView {
  const byTopic = new Map<string, TopicsView['topics'][number]>()
  for (const sample of views.flatMap(({ topics }) => topics)) {
    const known = byTopic.get(sample.topic) ?? { ...sample, count: 0 }
    const isNewer = known.count === 0 || (sample.atMs ?? 0) > (known.atMs ?? 0)
    byTopic.set(sample.topic, { ...(isNewer ? sample : known), count: known.count + sample.count })
  }
  return {
    ...views[0],
    topics: [...byTopic.values()],
    more: views.some(({ more }) => more),
    skipped: views.some(({ skipped }) => skipped),
  }
}

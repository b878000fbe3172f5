import type { FastifyReply, FastifyRequest } from 'fastify'
import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import type { RoutingControl } from '../../schemas/admin/routing-control.ts'
import type { TopicSamples, TopicSampling } from '../../../core/ports/operator/topic-samples.ts'
import { isSharedFilter } from '../../../core/topic.ts'
import { adminNodes, askCluster, coverageShape } from '../ask-cluster.ts'
import { sendError } from '../route-schemas.ts'
import { payloadShape, payloadView } from './payload-view.ts'
import { responderSchema } from '../../schemas/admin/common-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const PREVIEW_BYTES = 80
const TOPICS_MAX = 2000
/** A response includes at most `limit / TOPICS_PER_RETAINED` stored retained messages, rounded up. */
const TOPICS_PER_RETAINED = 4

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

const topicsSchema = z
  .object({
    nodeId: responderSchema,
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
  })
  .describe(
    'The latest message of each topic. Sampling starts with the first request and ends 15 s after the last.',
  )

export type TopicsView = z.output<typeof topicsSchema>
type TopicsRequest = FastifyRequest<{ Querystring: z.output<typeof querySchema> }>

export function addTopicRoutes(
  api: AdminApi,
  routing: Pick<RoutingControl, 'filterFault'>,
  sampling: TopicSampling,
): void {
  const viewOf = ({ topics, hasMore, hasSkipped }: TopicSamples, request: TopicsRequest): TopicsView => ({
    nodeId: api.nodeId(),
    topics: topics.map(({ head, bytes, atMs, publisher, ...rest }) => ({
      ...rest,
      atMs: atMs ?? null,
      publisher: publisher === '' ? null : publisher.slice(0, limits.sampledTopicLengthMax),
      ...payloadView(
        rest.topic === request.query.topic ? head : head.subarray(0, PREVIEW_BYTES),
        bytes,
        request.caller,
      ),
    })),
    ...{ more: hasMore, skipped: hasSkipped, silent: [], outdated: [] },
  })
  const checkFilter = async ({ query: { filter } }: TopicsRequest, reply: FastifyReply): Promise<void> => {
    const fault = isSharedFilter(filter) ? 'must not begin with $share/' : routing.filterFault(filter)
    if (fault !== undefined) await sendError(reply, 'TOPIC_INVALID', `the filter ${fault}`)
  }
  const spec = { query: querySchema, response: topicsSchema, preHandler: checkFilter }
  api.get('/api/v1/topics/here', 'Sample the messages published on this node', spec, request =>
    viewOf(sampling.live(request.query.filter, request.query.limit), request),
  )
  api.get(
    '/api/v1/topics',
    'Sample the messages published on all nodes, and add retained messages',
    spec,
    async (request): Promise<TopicsView> => {
      const { filter, limit } = request.query
      const nodes = adminNodes(api.clusterStatus())
      const url = topicsUrl(request.query, nodes.length)
      const { views, ...coverage } = await askCluster<TopicsView>(api, url, request.caller, nodes)
      const retained = viewOf(sampling.retained(filter, Math.ceil(limit / TOPICS_PER_RETAINED)), request)
      return { ...mergeTopics([retained, ...views]), ...coverage }
    },
  )
}

/** Returns the URL that asks one of `count` nodes or workers for its share of the topics. */
export function topicsUrl(query: unknown, count: number): string {
  const { limit, filter, topic } = query as TopicsRequest['query']
  const share = String(Math.ceil(limit / count))
  return `/api/v1/topics/here?${new URLSearchParams({ filter, limit: share, ...(topic !== undefined && { topic }) })}`
}

/** Keeps the latest message of each topic, and adds up the counts. A sample replaces a retained message (count 0) from an earlier view. */
export function mergeTopics(views: readonly TopicsView[]): TopicsView {
  const byTopic = new Map<string, TopicsView['topics'][number]>()
  for (const sample of views.flatMap(({ topics }) => topics)) {
    const known = byTopic.get(sample.topic) ?? { ...sample, count: 0 }
    const isNewer = known.count === 0 || (sample.atMs ?? 0) > (known.atMs ?? 0)
    byTopic.set(sample.topic, { ...(isNewer ? sample : known), count: known.count + sample.count })
  }
  return {
    ...(views[0] as TopicsView),
    topics: [...byTopic.values()],
    more: views.some(({ more }) => more),
    skipped: views.some(({ skipped }) => skipped),
  }
}

import { limits } from '../../../core/limits.ts'
import type { TopicSamples } from '../../../core/ports/operator/topic-samples.ts'
import { isSharedFilter } from '../../../core/topic.ts'
import type { RoutingControl } from '../../schemas/admin/routing-control.ts'
import {
  divideTopics,
  mergeTopics,
  PREVIEW_BYTES,
  topicOps,
  type TopicsQuery,
  type TopicsView,
} from '../../schemas/admin/topics.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { checkTopic } from '../admin-error.ts'
import { adminNodes } from '../ask-members.ts'
import type { Caller } from '../callers.ts'
import { payloadView } from './payload-view.ts'

/** A response includes at most `limit / TOPICS_PER_RETAINED` stored retained messages, rounded up. */
const TOPICS_PER_RETAINED = 4

export function addTopicRoutes(api: AdminApi, { source, routing, topics }: NodePorts): void {
  const viewOf = (samples: TopicSamples, query: TopicsQuery, caller: Caller | undefined): TopicsView => ({
    nodeId: api.nodeId,
    topics: samples.topics.map(({ head, bytes, atMs, publisher, ...rest }) => ({
      ...rest,
      atMs: atMs ?? null,
      publisher: publisher === '' ? null : publisher.slice(0, limits.sampledTopicLengthMax),
      ...payloadView(rest.topic === query.topic ? head : head.subarray(0, PREVIEW_BYTES), bytes, caller),
    })),
    more: samples.hasMore,
    skipped: samples.hasSkipped,
    unresponsive: [],
    outdated: [],
  })
  api.serve(topicOps, {
    here(query, { caller }) {
      checkUnsharedFilter(routing, query.filter)
      return viewOf(topics.live(query.filter, query.limit), query, caller)
    },
    async sample(query, { caller, ask }) {
      checkUnsharedFilter(routing, query.filter)
      const nodes = adminNodes(source.clusterStatus())
      const { views, unresponsive, outdated } = await ask(
        topicOps.here,
        divideTopics(query, nodes.length),
        nodes,
      )
      const retained = topics.retained(query.filter, Math.ceil(query.limit / TOPICS_PER_RETAINED))
      return { ...mergeTopics([viewOf(retained, query, caller), ...views]), unresponsive, outdated }
    },
  })
}

export function checkUnsharedFilter(routing: RoutingControl, filter: string): void {
  checkTopic('filter', isSharedFilter(filter) ? 'must not begin with $share/' : routing.filterFault(filter))
}

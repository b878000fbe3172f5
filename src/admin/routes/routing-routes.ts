import type { Explanation, RoutingControl } from '../../schemas/admin/routing-control.ts'
import type { QueueControl } from '../../../core/ports/queues.ts'
import type { RuleControl } from '../../../core/ports/rules.ts'
import type { QoS } from '../../../core/qos.ts'
import { queueBase, queueNameOf, queuePrefix, routedFilters } from '../../../core/queues/queue-names.ts'
import { isPartitionRoute } from '../../../core/queues/queue-partitions.ts'
import { topicMatches } from '../../../core/topic.ts'
import { sendError } from '../route-schemas.ts'
import {
  explainQuerySchema,
  explanationSchema,
  holdersQuerySchema,
  holdersSchema,
  routesQuerySchema,
  routesSchema,
} from '../../schemas/admin/routing-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

/** Adds the read-only routes that explain how a message would be routed and show which nodes subscribe to which filters. */
export function addRoutingRoutes(
  api: AdminApi,
  routing: RoutingControl,
  queues: Pick<QueueControl, 'declared'>,
  rules: RuleControl | undefined,
): void {
  api.get(
    '/api/v1/explain',
    'Explain how a message would be routed, without publishing it',
    { query: explainQuerySchema, response: explanationSchema },
    ({ query: { topic: published, qos, publisher } }, reply) => {
      const fault = routing.topicFault(published)
      if (fault !== undefined) return sendError(reply, 'TOPIC_INVALID', `the topic ${fault}`)
      const pipeline = rules?.explain(published)
      const topic = pipeline?.routedTopic ?? published
      const matching = queues.declared().flatMap(({ name, connector, filters }) => {
        const filter = [...routedFilters({ name, filters }), `${queuePrefix(queueBase(name))}#`].find(one =>
          topicMatches(one, topic),
        )
        return filter === undefined ? [] : [{ name, type: connector?.type, filter }]
      })
      const explanation = routing.explain({ topic, qos: Number(qos) as QoS, publisher })
      return {
        nodeId: api.nodeId(),
        ...withoutQueueSessions(explanation),
        ...pipeline,
        topic: published,
        queues: matching.filter(({ type }) => type === undefined),
        connectors: matching.filter(({ type }) => type !== undefined),
      }
    },
  )
  api.get(
    '/api/v1/routes',
    'Show the known interest of each node, with its wildcard filters paginated',
    { query: routesQuerySchema, response: routesSchema },
    ({ query: { node, offset, limit } }) => ({
      nodeId: api.nodeId(),
      ...routing.routes({ nodeId: node, offset, limit }),
    }),
  )
  api.get(
    '/api/v1/routes/holders',
    'List the nodes that subscribe to a given filter',
    { query: holdersQuerySchema, response: holdersSchema },
    ({ query: { filter } }, reply) => {
      const fault = routing.filterFault(filter)
      if (fault !== undefined) return sendError(reply, 'TOPIC_INVALID', `the filter ${fault}`)
      return { nodeId: api.nodeId(), filter, holders: routing.holders(filter) }
    },
  )
}

/** Removes the sessions and routes that implement queues and connectors, which the response lists by name instead. */
function withoutQueueSessions({ local, groups, ...explanation }: Explanation): Explanation {
  const clients = local.clients.filter(({ clientId }) => queueNameOf(clientId) === undefined)
  const list = groups.list.filter(({ group }) => !isPartitionRoute(group))
  return {
    ...explanation,
    local: { clients, total: local.total - (local.clients.length - clients.length) },
    groups: { list, total: groups.total - (groups.list.length - list.length) },
  }
}

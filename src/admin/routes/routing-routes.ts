import type { FastifyInstance } from 'fastify'
import type { Bounded, Explanation, RoutingControl } from '../../../core/ports/operator/routing-control.ts'
import type { QueueControl } from '../../../core/ports/queues.ts'
import type { RuleControl } from '../../../core/ports/rules.ts'
import type { QoS } from '../../../core/qos.ts'
import { queueBase, queueNameOf, queuePrefix, routedFilters } from '../../../core/queue-names.ts'
import { isPartitionRoute } from '../../../core/queue-partitions.ts'
import { topicMatches } from '../../../core/topic.ts'
import { routeSpec, sendError } from '../route-schemas.ts'
import {
  explainQuerySchema,
  explanationSchema,
  explanationView,
  holdersQuerySchema,
  holdersSchema,
  holdersView,
  routesQuerySchema,
  routesSchema,
  routesView,
  type ExplainParameters,
  type HoldersParameters,
  type RoutesParameters,
} from './routing-schemas.ts'

/** Adds the read-only routes that explain how a message would be routed and show which nodes subscribe to which filters. */
export function addRoutingRoutes(
  app: FastifyInstance,
  nodeId: () => string,
  routing: RoutingControl,
  queues: Pick<QueueControl, 'declared'>,
  rules: RuleControl | undefined,
): void {
  app.get<{ Querystring: ExplainParameters }>(
    '/api/v1/explain',
    routeSpec(
      'Explain how a message would be routed, without publishing it',
      { 200: explanationSchema },
      { querystring: explainQuerySchema },
    ),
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
        ...explanationView(nodeId(), withoutQueueSessions(explanation)),
        ...pipeline,
        topic: published,
        queues: matching.filter(({ type }) => type === undefined),
        connectors: matching.filter(({ type }) => type !== undefined),
      }
    },
  )
  app.get<{ Querystring: RoutesParameters }>(
    '/api/v1/routes',
    routeSpec(
      'Show the known interest of each node, with its wildcard filters paginated',
      { 200: routesSchema },
      { querystring: routesQuerySchema },
    ),
    ({ query: { node, offset, limit } }) =>
      routesView(nodeId(), offset, routing.routes({ nodeId: node, offset, limit })),
  )
  app.get<{ Querystring: HoldersParameters }>(
    '/api/v1/routes/holders',
    routeSpec(
      'List the nodes that subscribe to a given filter',
      { 200: holdersSchema },
      { querystring: holdersQuerySchema },
    ),
    ({ query: { filter } }, reply) => {
      const fault = routing.filterFault(filter)
      if (fault !== undefined) return sendError(reply, 'TOPIC_INVALID', `the filter ${fault}`)
      return holdersView(nodeId(), filter, routing.holders(filter))
    },
  )
}

/** Removes the sessions and routes that implement queues and connectors, which the response lists by name instead. */
function withoutQueueSessions({ local, groups, ...explanation }: Explanation): Explanation {
  return {
    ...explanation,
    local: without(local, ({ clientId }) => queueNameOf(clientId) !== undefined),
    groups: without(groups, ({ group }) => isPartitionRoute(group)),
  }
}

function without<T>({ items, total }: Bounded<T>, isLeftOut: (item: T) => boolean): Bounded<T> {
  const kept = items.filter(item => !isLeftOut(item))
  return { items: kept, total: total - (items.length - kept.length) }
}

import type { QoS } from '../../../core/qos.ts'
import { queueBase, queueNameOf, queuePrefix, routedFilters } from '../../../core/queues/queue-names.ts'
import { isPartitionRoute } from '../../../core/queues/queue-partitions.ts'
import { topicMatches } from '../../../core/topic.ts'
import type { Explanation } from '../../schemas/admin/routing-control.ts'
import { routingOps } from '../../schemas/admin/routing.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { checkTopic } from '../admin-error.ts'

export function addRoutingRoutes(api: AdminApi, { routing, queues, rules }: NodePorts): void {
  api.serve(routingOps, {
    explain({ topic: published, qos, publisher }) {
      checkTopic('topic', routing.topicFault(published))
      const pipeline = rules?.explain(published)
      const topic = pipeline?.routedTopic ?? published
      const matching = queues.declared().flatMap(({ name, connector, filters }) => {
        const filter = [...routedFilters({ name, filters }), `${queuePrefix(queueBase(name))}#`].find(one =>
          topicMatches(one, topic),
        )
        return filter === undefined ? [] : [{ name, type: connector?.type, filter }]
      })
      return {
        ...withoutQueueSessions(routing.explain({ topic, qos: Number(qos) as QoS, publisher })),
        ...pipeline,
        topic: published,
        queues: matching.filter(({ type }) => type === undefined),
        connectors: matching.flatMap(({ type, ...one }) => (type === undefined ? [] : { type, ...one })),
      }
    },
    routes: query => routing.routes(query),
    holders({ filter }) {
      checkTopic('filter', routing.filterFault(filter))
      return { filter, holders: routing.holders(filter) }
    },
  })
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

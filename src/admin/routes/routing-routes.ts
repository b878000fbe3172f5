import type { PublishStop } from '../../../core/delivery-outcome.ts'
import type { QoS } from '../../../core/qos.ts'
import {
  isQueueFilter,
  queueBase,
  queueNameOf,
  queuePrefix,
  routedFilters,
} from '../../../core/queues/queue-names.ts'
import { isPartitionRoute } from '../../../core/queues/queue-partitions.ts'
import { topicMatches } from '../../../core/topic.ts'
import type { ParsedInputOf } from '../../schemas/admin/operation.ts'
import type {
  ExplainQuery,
  Explanation,
  GroupChoice,
  LocalRecipient,
  RefusingGroup,
} from '../../schemas/admin/routing-control.ts'
import { mergeRecipients, routingOps } from '../../schemas/admin/routing.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { checkTopic } from '../admin-error.ts'

const DENIED: PublishStop = {
  reason: 'denied',
  detail: 'the ACL does not let the publisher write to the topic',
}
const NO_QUEUE: PublishStop = { reason: 'refused', detail: 'the queue does not exist' }
const GROUP_REFUSALS: Record<RefusingGroup['refusal'], string> = {
  denied: 'no member may read the topic',
  'too-large': 'it exceeds the Maximum Packet Size of every member that may read it',
}

export function addRoutingRoutes(api: AdminApi, { routing, queues, rules }: NodePorts): void {
  api.serve(routingOps, {
    async explain(query, { ask }) {
      checkTopic('topic', routing.topicFault(query.topic))
      const pipeline = rules?.explain(query.topic)
      const topic = pipeline?.routedTopic ?? query.topic
      const matching = queues.declared().flatMap(({ name, connector, filters }) => {
        const filter = [...routedFilters({ name, filters }), `${queuePrefix(queueBase(name))}#`].find(one =>
          topicMatches(one, topic),
        )
        return filter === undefined ? [] : [{ name, type: connector?.type, filter }]
      })
      const here = routing.explain(questionOf(query, topic))
      const { views, unresponsive, outdated } = await ask(routingOps.recipientsHere, {
        ...query,
        except: api.nodeId,
      })
      const remote = mergeRecipients(views, unresponsive)
      let stopped: Explanation['stopped'] = remote.publisherDenied ? DENIED : pipeline?.stopped
      const sizeFault = routing.sizeFault(questionOf(query, query.topic))
      if (sizeFault !== undefined) stopped = { reason: 'too-large', detail: sizeFault }
      if (isQueueFilter(topic) && matching.length === 0) stopped ??= NO_QUEUE
      const groups = withoutPartitionRoutes(here.groups)
      return {
        ...here,
        ...pipeline,
        topic: query.topic,
        unknownPublisher: query.publisher === '' || remote.publisherFound ? undefined : query.publisher,
        stopped,
        local: unlessStopped(withoutQueueSessions(here.local), stopped),
        remote: unlessStopped(remote, stopped),
        groups: { ...groups, list: groups.list.map(group => withRefusals(group, remote.refusingGroups)) },
        queues: matching.filter(({ type }) => type === undefined),
        connectors: matching.flatMap(({ type, ...one }) => (type === undefined ? [] : { type, ...one })),
        unresponsive,
        outdated,
      }
    },
    recipientsHere({ except, ...query }) {
      checkTopic('topic', routing.topicFault(query.topic))
      const topic = rules?.explain(query.topic).routedTopic ?? query.topic
      const { nodeId } = api
      const { clients, total } =
        except === nodeId
          ? { clients: [], total: 0 }
          : withoutQueueSessions(routing.recipients(questionOf(query, topic)))
      const isAllowed = routing.allowsPublisher(questionOf(query, query.topic))
      return {
        total,
        clients: clients.map(client => ({ ...client, nodeId })),
        refusingGroups: routing.refusingGroups(questionOf(query, topic)),
        publisherFound: isAllowed !== undefined,
        publisherDenied: isAllowed === false,
        unresponsive: [],
      }
    },
    routes: query => routing.routes(query),
    holders({ filter }) {
      checkTopic('filter', routing.filterFault(filter))
      return { filter, holders: routing.holders(filter) }
    },
  })
}

function questionOf(
  { qos, ...query }: ParsedInputOf<typeof routingOps.explain>,
  topic: string,
): ExplainQuery {
  return { ...query, topic, qos: Number(qos) as QoS }
}

/** Removes the sessions that implement queues and connectors, which the response lists by name instead. */
function withoutQueueSessions(local: Explanation['local']): Explanation['local'] {
  const clients = local.clients.filter(({ clientId }) => queueNameOf(clientId) === undefined)
  return { clients, total: local.total - (local.clients.length - clients.length) }
}

function withoutPartitionRoutes(groups: Explanation['groups']): Explanation['groups'] {
  const list = groups.list.filter(({ group }) => !isPartitionRoute(group))
  return { list, total: groups.total - (groups.list.length - list.length) }
}

/** Adds what only the nodes of a group's members know: whether those may read the message, and accept its size. */
function withRefusals(choice: GroupChoice, refusingGroups: readonly RefusingGroup[]): GroupChoice {
  const refusing = refusingGroups.filter(
    ({ group, filter }) => group === choice.group && filter === choice.filter,
  )
  if (refusing.length === 0) return choice
  if (!choice.members.every(({ nodeId }) => refusing.some(one => one.nodeId === nodeId))) {
    const remarks = refusing.map(({ nodeId, refusal }) => `on ${nodeId}, ${GROUP_REFUSALS[refusal]}`)
    return { ...choice, because: [choice.because, ...remarks].join('; ') }
  }
  const refusal = refusing.some(one => one.refusal === 'too-large') ? 'too-large' : 'denied'
  const because = `not delivered: ${GROUP_REFUSALS[refusal]}`
  return { ...choice, chosenNode: null, chosenClient: null, refusal, because }
}

function unlessStopped<Client extends LocalRecipient>(
  { clients, total }: { clients: Client[]; total: number },
  stop: Explanation['stopped'],
) {
  const instead = stop && { outcome: 'not-delivered', ...stop }
  return { total, clients: clients.map((client): Client => ({ ...client, ...instead })) }
}

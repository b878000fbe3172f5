import { limits } from '../../../core/limits.ts'
import type { RemovalRefusal } from '../../../core/ports/operator/client-control.ts'
import { subscriptionFault } from '../../../core/subscription-template.ts'
import type { SessionDetails, SessionMessage, SessionRemoval } from '../../schemas/admin/node-control.ts'
import type { InputOf, Operation, ViewOf } from '../../schemas/admin/operation.ts'
import { sessionOps } from '../../schemas/admin/sessions.ts'
import {
  mergeSorted,
  sortedSessionOps,
  type SortedSessionsQuery,
} from '../../schemas/admin/sorted-sessions.ts'
import { subscriptionOps } from '../../schemas/admin/subscriptions.ts'
import type { AdminApi, ClusterRequest, Handler, NodePorts } from '../admin-api.ts'
import { checkTopic, refuse, type Refusal } from '../admin-error.ts'
import { adminNodes, relayError } from '../ask-members.ts'
import type { Caller } from '../callers.ts'
import { clusterPage, failedNodes, refusePage } from '../cluster-listing.ts'
import { validTarget } from './client-address.ts'
import { payloadView } from './payload-view.ts'

/** Maximum length of a topic or filter shown in a session's contents; longer ones are truncated. */
const TOPIC_LENGTH_MAX = 1024

const REFUSALS: Readonly<Record<RemovalRefusal, Refusal>> = {
  'no-session': ['SESSION_UNKNOWN', 'no session has that client id'],
  'no-subscription': ['SUBSCRIPTION_UNKNOWN', 'the session has no subscription with exactly that filter'],
  internal: ['BAD_REQUEST', 'that session belongs to a queue, a connector or the embedding program'],
  unavailable: [
    'SESSION_UNAVAILABLE',
    'the session is connecting or migrating, or its owner is not ready; nothing was changed',
  ],
}

export function addSessionRoutes(api: AdminApi, { source, control, routing }: NodePorts): void {
  const { clients } = control
  const show: Handler<typeof sessionOps.show> = async ({ clientId }, { caller }) =>
    detailsView(await control.session(clientId), caller)
  const remove = async (
    operation: typeof sessionOps.delete,
    removal: SessionRemoval,
    request: ClusterRequest,
  ) => {
    const outcome = await clients.remove(removal)
    if (typeof outcome === 'string') refuse(...REFUSALS[outcome])
    return 'owner' in outcome
      ? askOwner(outcome.owner, operation, removal, request)
      : { ...removal, ...outcome }
  }
  api.serve(sessionOps, {
    list(input, { ask }) {
      const { next, all, connected, ...query } = withValidAddress(input)
      if (all === true) return clusterPage(sessionOps.list, input, source.clusterStatus(), ask)
      const page = next === undefined ? control.sessions({ ...query, connected }) : control.moreSessions(next)
      return page === undefined ? refusePage() : { sessions: page.items, next: page.next }
    },
    show,
    showByPath: show,
    delete: (removal, request) => remove(sessionOps.delete, removal, request),
    unsubscribe: (removal, request) => remove(sessionOps.unsubscribe, removal, request),
    async release(query, request) {
      const outcome = await clients.release(query.clientId)
      if (typeof outcome === 'string') refuse(...REFUSALS[outcome])
      return 'owner' in outcome
        ? askOwner(outcome.owner, sessionOps.release, query, request)
        : { ...query, ...outcome }
    },
    subscribersHere({ topic, limit, next }) {
      checkTopic('topic', routing.topicFault(topic))
      const page = next === undefined ? clients.subscribers(topic, limit) : clients.moreSubscribers(next)
      return page === undefined ? refusePage() : { subscribers: page.items, next: page.next }
    },
    subscribers(query, { ask }) {
      checkTopic('topic', routing.topicFault(query.topic))
      return clusterPage(sessionOps.subscribersHere, query, source.clusterStatus(), ask)
    },
  })
  api.serve(subscriptionOps, {
    async subscribe(wanted, request) {
      checkTopic('filter', subscriptionFault(wanted.filter))
      if (/\$\{(clientid|username)\}/.test(wanted.filter))
        refuse('BAD_REQUEST', 'placeholders are filled only in sessions.autoSubscribe; write the name itself')
      const outcome = await clients.subscribe(wanted)
      if (outcome === 'unconfirmed')
        refuse(
          'MEMBER_SILENT',
          'the subscription is stored, but a member has not confirmed its route; check grapevine nodes, then repeat the request',
        )
      if (typeof outcome === 'string') refuse(...REFUSALS[outcome])
      if ('refused' in outcome) refuse('SUBSCRIPTION_REFUSED', outcome.refused)
      return 'owner' in outcome
        ? askOwner(outcome.owner, subscriptionOps.subscribe, wanted, request)
        : { ...wanted, ...outcome }
    },
  })
  api.serve(sortedSessionOps, {
    here: async query => ({
      ...(await control.sortedSessions(validQuery(query))),
      unresponsive: [],
      outdated: [],
    }),
    async list({ node, ...query }, { ask }) {
      const status = source.clusterStatus()
      const isWanted = (nodeId: string): boolean => nodeId === (node ?? nodeId)
      const nodes = adminNodes(status).filter(isWanted)
      const failed = failedNodes(status).filter(isWanted)
      if (nodes.length + failed.length === 0) refuse('BAD_REQUEST', `the cluster has no node ${node}`)
      const { each, views, ...missing } = await ask(sortedSessionOps.here, validQuery(query), nodes)
      // The query is valid, so a node that refuses it is too old to know one of its parameters.
      const outdated = [
        ...missing.outdated,
        ...each.flatMap(one => (one.response?.status === 400 ? one.nodeId : [])),
      ]
      const unresponsive = missing.unresponsive.filter(nodeId => !outdated.includes(nodeId))
      for (const { nodeId, sessions } of views) for (const session of sessions) session.nodeId = nodeId
      return {
        ...mergeSorted(views, query),
        unresponsive: [...new Set([...failed, ...unresponsive, ...views.flatMap(view => view.unresponsive)])],
        outdated,
      }
    },
  })
}

function validQuery(query: SortedSessionsQuery): SortedSessionsQuery {
  const { sort, after, afterValue } = query
  if (sort !== 'clientId' && (after === undefined) !== (afterValue === undefined))
    refuse(
      'BAD_REQUEST',
      `give both after and afterValue: the clientId and ${sort} of the previous page's last session`,
    )
  return withValidAddress(query)
}

function withValidAddress<Query extends { address?: string | undefined }>(query: Query): Query {
  if (query.address === undefined) return query
  return { ...query, address: validTarget({ by: 'address', value: query.address }).value }
}

async function askOwner<Op extends Operation>(
  owner: string,
  operation: Op,
  input: InputOf<Op>,
  { caller, ask }: ClusterRequest,
): Promise<ViewOf<Op>> {
  // `isWorker` marks a request for this member alone, which is not forwarded again.
  if (caller?.isWorker === true) refuse(...REFUSALS.unavailable)
  const { response, view } = (await ask(operation, input, [owner], { isWorker: true })).each[0]!
  if (response === undefined)
    refuse(
      'MEMBER_SILENT',
      `${owner}, which owns the session, did not respond; check the session when it is back or has failed over`,
    )
  return view ?? relayError(response)
}

function detailsView({ owner, will, contents, ...details }: SessionDetails, caller: Caller | undefined) {
  const shown = (payload: Uint8Array = new Uint8Array()) =>
    payloadView(payload.subarray(0, limits.shownPayloadBytesMax), payload.length, caller)
  const messageView = ({ content, ...message }: SessionMessage) => ({
    ...message,
    topic: content && truncated(content.topic),
    ...shown(content?.payload),
  })
  return {
    ...details,
    owner: owner && { ...owner, live: owner.isLive },
    will: will && {
      ...will,
      ...shown(will.payload),
      properties: caller?.role === 'operator' ? will.properties : [],
    },
    contents: contents && {
      subscriptions: contents.subscriptions.map(one => ({ ...one, filter: truncated(one.filter) })),
      inflight: contents.inflight.map(messageView),
      queued: contents.queued.map(messageView),
    },
  }
}

function truncated(topic: string): string {
  return topic.length > TOPIC_LENGTH_MAX ? `${topic.slice(0, TOPIC_LENGTH_MAX)}…` : topic
}

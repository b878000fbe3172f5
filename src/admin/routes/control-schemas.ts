import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import type {
  DrainStatus,
  LeaderCensus,
  LeaderDutyCounts,
  LeaderStatus,
  LocalSession,
  SessionContents,
  SessionDetails,
  SessionMessage,
  SessionOwner,
} from '../../../core/ports/operator/node-control.ts'
import type { ClusterStatus } from '../../../core/ports/operator/node-status.ts'
import { coverageShape } from '../ask-cluster.ts'
import { connectionSchema, willSchema, willView } from './connection-schemas.ts'
import type { Caller } from '../callers.ts'
import { payloadShape, payloadView } from './payload-view.ts'
import { goneNodesSchema, memberSchema } from './status-schemas.ts'
import { responderSchema, timeSchema } from '../../schemas/admin/common-schemas.ts'
import type { Page } from '../../../core/ports/operator/page.ts'

const PAGE_SESSIONS_MAX = 1000
const PAGE_SESSIONS_DEFAULT = 100
const RATE_MAX = 1_000_000
const NODE_ID_LENGTH_MAX = 64
const RATE_DEFAULT = 100
/** Maximum length of the `next` cursor, which joins one cursor per worker of each listed node. */
const NEXT_LENGTH_MAX = 16_384
/** Maximum length of a topic or filter shown in a session's contents; longer ones are truncated. */
const TOPIC_LENGTH_MAX = 1024

export const nodesSchema = z
  .object({
    cluster: z.string(),
    nodeId: responderSchema,
    nodes: z.array(memberSchema),
    gone: goneNodesSchema,
  })
  .describe('The members of the cluster as the responding node sees them.')

export const nodePathSchema = z.strictObject({
  nodeId: z.string().min(1).max(NODE_ID_LENGTH_MAX).describe('The configured node id.'),
})

export const forgetQuerySchema = z.strictObject({
  force: z
    .boolean()
    .default(false)
    .describe('Forget the node even if it has an in-sync replica. Its sessions are then lost.'),
})

export const forgottenSchema = z
  .object({
    nodeId: responderSchema,
    forgotten: z.string().describe('The node that was forgotten.'),
    hadNothing: z
      .boolean()
      .optional()
      .describe(
        'True if nothing was kept for the node: its sessions had migrated, or it was already forgotten.',
      ),
  })
  .describe('The data kept for the offline node has been discarded.')

export const leaderSchema = z
  .object({
    nodeId: responderSchema,
    leader: z.string().nullable().describe('The leader; null if there is none.'),
    term: z.number().nullable().describe('Increases with every change of leader.'),
    sinceMs: timeSchema
      .nullable()
      .describe('When the responding node learned of this leader, in Unix milliseconds.'),
    previous: z
      .array(z.object({ leader: z.string(), term: z.number(), sinceMs: timeSchema, untilMs: timeSchema }))
      .describe('Earlier terms that the responding node saw, oldest first.'),
    duties: z
      .object({
        bucketsRead: z.number().describe('Buckets of session records read; a full pass has 4096.'),
        sessionsEnded: z.number().describe('Ended sessions of dead nodes whose records were deleted.'),
        willsPublished: z.number().describe('Wills of clients of dead nodes, repeats included.'),
        willsLeftOut: z.number().describe('Wills skipped because they were too large to store.'),
        keysDeleted: z.number().describe('Obsolete keys deleted.'),
        compactions: z.number(),
        compactionsFailed: z.number(),
      })
      .describe('Work that the responding node has done as leader since it started.'),
    census: z
      .object({
        sessions: z
          .array(z.object({ nodeId: z.string(), sessions: z.number() }))
          .nullable()
          .describe('Session records per node, live or not; null before the first count.'),
        countedAtMs: timeSchema.nullable().describe('When the records were counted, in Unix milliseconds.'),
        store: z
          .object({
            sizeBytes: z.number().describe('Size on disk, including history.'),
            sizeInUseBytes: z.number(),
            quotaBytes: z
              .number()
              .nullable()
              .describe('Size at which the store rejects writes; null if there is no quota.'),
            alarm: z.string().nullable().describe('Why the store rejects writes; null if it accepts them.'),
            version: z.string(),
          })
          .nullable()
          .describe('Status of the coordination store; null before the first query.'),
        dead: z
          .array(z.object({ nodeId: z.string(), incarnation: z.number(), atMs: timeSchema }))
          .describe('Dead nodes whose sessions, wills or keys still await cleanup, with the time of death.'),
      })
      .nullable()
      .describe('The census of the coordination store; null unless the responding node is the leader.'),
  })
  .describe('The leader of the cluster.')

export const localSessionSchema = z
  .object({
    clientId: z.string(),
    nodeId: z.string().optional().describe('The owner, in a listing of all nodes.'),
    username: z
      .string()
      .optional()
      .describe('The user of the last login, or the name that a connected anonymous client gave.'),
    connected: z.boolean(),
    remote: z.string().nullable().describe('Address and port of the client; null while it is not connected.'),
    limited: z
      .boolean()
      .describe('Whether the client exceeds a rate limit (`limits`) and is throttled or refused.'),
    subscriptions: z.number(),
    queued: z.number().describe('Messages at QoS ≥ 1 for the client, those in flight included.'),
    inflight: z.number().describe('Messages at QoS ≥ 1 sent and not acknowledged.'),
    expiryIntervalSeconds: z
      .number()
      .describe('Session expiry interval; with 0 the session ends with its connection.'),
    disconnectedAtMs: timeSchema.nullable(),
  })
  .describe('A session as its owner sees it.')

const silentWorkersSchema = z
  .array(z.string())
  .optional()
  .describe('Nodes or workers that did not respond, whose sessions are missing.')

const sessionMessageSchema = z.object({
  topic: z
    .string()
    .nullable()
    .describe('Null after PUBREC, when only the rest of the QoS 2 exchange remains.'),
  qos: z.number().describe('The QoS of the delivery.'),
  packetId: z.number().nullable().describe('Null unless the message is in flight.'),
  ...payloadShape,
})

const sessionContentsSchema = z.object({
  subscriptions: z.array(
    z.object({
      filter: z.string(),
      qos: z.number(),
      noLocal: z.boolean(),
      retainAsPublished: z.boolean(),
      identifier: z.number().nullable().describe('The Subscription Identifier.'),
    }),
  ),
  inflight: z.array(sessionMessageSchema).describe('Messages that were sent and not acknowledged.'),
  queued: z.array(sessionMessageSchema).describe('Messages that wait to be sent, in delivery order.'),
})

export const sessionPageSchema = z
  .object({
    nodeId: z.string().describe('The responding node, which owns these sessions unless `all` is set.'),
    sessions: z.array(localSessionSchema),
    next: z
      .string()
      .nullable()
      .describe('Single-use cursor for the next page; null on the last page. Pages may be short or empty.'),
    silent: silentWorkersSchema,
    outdated: coverageShape.outdated.optional(),
  })
  .describe('Sessions of the responding node, or of all nodes.')

export const sessionDetailsSchema = z
  .object({
    nodeId: responderSchema,
    clientId: z.string(),
    owner: z
      .object({
        nodeId: z.string(),
        incarnation: z.number(),
        live: z.boolean().describe('Whether that incarnation of the node is a member now.'),
        adminUrl: z
          .string()
          .nullable()
          .describe('Admin URL that returns `local`; null if the node is not a member.'),
        token: z
          .object({ epoch: z.number(), revision: z.number() })
          .describe('Fencing token; increases with every change of owner.'),
        how: z
          .string()
          .describe(
            'How the owner acquired the session: new, reconnect, moved, clean, owner-lost or reclaimed.',
          ),
        from: z.string().nullable().describe('The previous owner, if it was another node.'),
        sinceMs: z.number().describe('When the session was last claimed, Unix time in milliseconds.'),
        expiryIntervalSeconds: z.number().describe('Session expiry interval, as last recorded.'),
        recordBytes: z
          .number()
          .describe('Size of the key and value of its record in the coordination store.'),
      })
      .nullable()
      .describe('The owner according to the coordination store; null if there is none.'),
    local: localSessionSchema.nullable().describe('Details of the session, if the responding node holds it.'),
    connection: connectionSchema.optional(),
    will: willSchema.optional(),
    contents: sessionContentsSchema
      .optional()
      .describe(
        `The first ${limits.shownSubscriptionsMax} subscriptions and up to ${limits.shownMessagesMax} messages of each kind, if the responding node holds the session; \`local\` has the totals.`,
      ),
    silent: silentWorkersSchema,
  })
  .describe('A session on any node.')

export const drainStatusSchema = z
  .object({
    nodeId: responderSchema,
    state: z
      .enum(['idle', 'draining', 'drained'])
      .describe(
        'idle: the node accepts clients. drained: nothing is left to migrate, and the node can be stopped.',
      ),
    sinceMs: timeSchema.nullable(),
    ratePerSecond: z.number().nullable(),
    connections: z.number().describe('Clients connected now.'),
    sessions: z.number().describe('Sessions held now.'),
    targets: z.array(z.string()).describe('Members that can receive sessions.'),
    clientsAsked: z.number().describe('Clients asked to reconnect elsewhere since the drain began.'),
    sessionsMoved: z.number().describe('Offline sessions migrated since the drain began.'),
    offersRefused: z.number().describe('Migration offers that were refused; each is retried.'),
    messagesForMembers: z
      .number()
      .describe('Messages received here that other members have not accepted yet.'),
    messagesForGone: z.number().describe('Messages stored on this node for offline nodes.'),
    waitingFor: z.string().nullable().describe('Human-readable reason why the drain is blocked.'),
    silent: silentWorkersSchema,
  })
  .describe('The progress of a drain.')

export const drainRequestSchema = z.strictObject({
  ratePerSecond: z
    .int()
    .min(1)
    .max(RATE_MAX)
    .default(RATE_DEFAULT)
    .describe('Clients asked to reconnect elsewhere per second.'),
  force: z
    .boolean()
    .default(false)
    .describe('Drain even if no other member is ready. Sessions then stay on this node.'),
})

export const sessionsQuerySchema = z.strictObject({
  prefix: z.string().max(limits.clientIdBytesMax).default('').describe('Only client ids with this prefix.'),
  connected: z
    .boolean()
    .optional()
    .describe('Only connected sessions if true, only offline sessions if false.'),
  limited: z.boolean().optional().describe('If true, only clients that exceed a rate limit (`limits`).'),
  user: z.string().min(1).optional().describe('Only the sessions of this user.'),
  address: z
    .string()
    .optional()
    .describe('Only clients connected from this IP address or network, such as 10.0.0.0/8.'),
  all: z.boolean().optional().describe('List the sessions of all nodes. Repeat it with `next`.'),
  limit: z.int().min(1).max(PAGE_SESSIONS_MAX).default(PAGE_SESSIONS_DEFAULT).describe('Maximum page size.'),
  next: z
    .string()
    .max(NEXT_LENGTH_MAX)
    .optional()
    .describe('Cursor from the previous page; the other parameters of that listing still apply.'),
})

const clientIdSchema = z.string().min(1).describe('Any client id, percent-encoded.')
export const sessionPathSchema = z.strictObject({ clientId: clientIdSchema })

export type NodesView = z.output<typeof nodesSchema>
export type ForgottenView = z.output<typeof forgottenSchema>
export type LeaderView = z.output<typeof leaderSchema>
export type LocalSessionView = z.output<typeof localSessionSchema>
export type SessionPageView = z.output<typeof sessionPageSchema>
export type SessionDetailsView = z.output<typeof sessionDetailsSchema>
export type SessionContentsView = z.output<typeof sessionContentsSchema>
export type DrainStatusView = z.output<typeof drainStatusSchema>
export type DrainRequest = z.output<typeof drainRequestSchema>
export type SessionsQuery = z.output<typeof sessionsQuerySchema>

export function nodesView({ cluster, nodeId, members, gone }: ClusterStatus): NodesView {
  return { cluster, nodeId, nodes: [...members], ...(gone === undefined ? {} : { gone: [...gone] }) }
}

export function leaderView(
  nodeId: string,
  { leader, term, sinceMs, previous }: LeaderStatus,
  duties: LeaderDutyCounts,
  census: LeaderCensus | undefined,
): LeaderView {
  return {
    nodeId,
    leader: leader ?? null,
    term: term ?? null,
    sinceMs: sinceMs ?? null,
    previous: [...previous],
    duties,
    census: census === undefined ? null : censusView(census),
  }
}

function censusView({ sessionsOfNode, countedAtMs, store, dead }: LeaderCensus): LeaderView['census'] {
  const counts = sessionsOfNode && Array.from(sessionsOfNode, ([nodeId, sessions]) => ({ nodeId, sessions }))
  return {
    sessions: counts?.sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1)) ?? null,
    countedAtMs: countedAtMs ?? null,
    store:
      store === undefined
        ? null
        : { ...store, quotaBytes: store.quotaBytes ?? null, alarm: store.alarm ?? null },
    dead: [...dead],
  }
}

export function sessionPageView(nodeId: string, { items, next }: Page<LocalSession>): SessionPageView {
  return { nodeId, sessions: items.map(localSessionView), next: next ?? null }
}

export function sessionDetailsView(
  nodeId: string,
  { clientId, owner, local, contents, connection, will }: SessionDetails,
  caller: Caller | undefined,
): SessionDetailsView {
  return {
    nodeId,
    clientId,
    owner: owner === undefined ? null : ownerView(owner),
    local: local === undefined ? null : localSessionView(local),
    connection,
    will: will && willView(will, caller),
    ...(contents !== undefined && { contents: sessionContentsView(contents, caller) }),
  }
}

function ownerView({ isLive, adminUrl, from, ...owner }: SessionOwner): SessionDetailsView['owner'] {
  return { ...owner, live: isLive, adminUrl: adminUrl ?? null, from: from ?? null }
}

function sessionContentsView(contents: SessionContents, caller: Caller | undefined): SessionContentsView {
  const truncated = (topic: string): string =>
    topic.length > TOPIC_LENGTH_MAX ? `${topic.slice(0, TOPIC_LENGTH_MAX)}…` : topic
  const messageView = ({ qos, packetId, content }: SessionMessage): SessionContentsView['queued'][number] => {
    const payload = content?.payload ?? new Uint8Array()
    return {
      topic: content === undefined ? null : truncated(content.topic),
      qos,
      packetId: packetId ?? null,
      ...payloadView(payload.subarray(0, limits.shownPayloadBytesMax), payload.length, caller),
    }
  }
  return {
    subscriptions: contents.subscriptions.map(({ filter, identifier, ...options }) => ({
      filter: truncated(filter),
      ...options,
      identifier: identifier ?? null,
    })),
    inflight: contents.inflight.map(messageView),
    queued: contents.queued.map(messageView),
  }
}

export function drainStatusView(nodeId: string, status: DrainStatus): DrainStatusView {
  return {
    ...status,
    nodeId,
    targets: [...status.targets],
    sinceMs: status.sinceMs ?? null,
    ratePerSecond: status.ratePerSecond ?? null,
    waitingFor: status.waitingFor ?? null,
  }
}

function localSessionView(session: LocalSession): LocalSessionView {
  return {
    ...session,
    remote: session.remote ?? null,
    disconnectedAtMs: session.disconnectedAtMs ?? null,
  }
}

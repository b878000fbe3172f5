import { z } from 'zod'
import { responseSchema, timeSchema, totals } from './common-schemas.ts'
import { operation, type WorkerViews } from './operation.ts'
import { unresponsiveWorkersSchema } from './sessions.ts'

const RATE_MAX = 1_000_000
const RATE_DEFAULT = 100

const drainStatusSchema = responseSchema('The progress of a drain.', {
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
  messagesForMembers: z.number().describe('Messages received here that other members have not accepted yet.'),
  messagesForGone: z.number().describe('Messages stored on this node for offline nodes.'),
  waitingFor: z.string().nullable().describe('Human-readable reason why the drain is blocked.'),
  timeLeftMs: z
    .number()
    .optional()
    .describe('The longest time for which a stopping node continues the drain.'),
  unresponsive: unresponsiveWorkersSchema,
})

const drainRequestSchema = z.strictObject({
  ratePerSecond: z
    .int()
    .min(1)
    .max(RATE_MAX)
    .default(RATE_DEFAULT)
    .describe('The most clients to disconnect per second. The node slows down if the cluster takes fewer.'),
  force: z
    .boolean()
    .default(false)
    .describe('Drain even if no other member is ready. Sessions then stay on this node.'),
})

export type DrainStatusView = z.output<typeof drainStatusSchema>

const drain = { scope: 'node', merge: mergeDrain, response: drainStatusSchema } as const

export const drainOps = {
  show: operation('GET /api/v1/drain', { summary: 'Show the drain progress of this node', ...drain }),
  start: operation('POST /api/v1/drain', {
    summary: 'Start migrating the clients and sessions of this node to the other nodes',
    ...drain,
    body: drainRequestSchema,
    statuses: [202],
  }),
  cancel: operation('DELETE /api/v1/drain', {
    summary: 'Cancel the drain and accept clients again',
    ...drain,
  }),
}

/** Reports `drained` only if every worker responded and is drained: an unresponsive worker may still hold sessions. */
function mergeDrain(views: WorkerViews<DrainStatusView>, unresponsive: string[]): DrainStatusView {
  const isAll = (state: DrainStatusView['state']): boolean => views.every(view => view.state === state)
  const isComplete = unresponsive.length === 0
  const waitingFor = views.find(view => view.waitingFor !== null)?.waitingFor ?? null
  const timesLeftMs = views.flatMap(view => view.timeLeftMs ?? [])
  return {
    ...views[0],
    ...(timesLeftMs.length > 0 && { timeLeftMs: Math.max(...timesLeftMs) }),
    ...totals(views, 'connections', 'sessions', 'clientsAsked', 'sessionsMoved', 'offersRefused'),
    ...totals(views, 'messagesForMembers', 'messagesForGone'),
    state: isAll('drained') && isComplete ? 'drained' : isAll('idle') ? 'idle' : 'draining',
    waitingFor: isComplete || isAll('idle') ? waitingFor : `a response from ${unresponsive.join(', ')}`,
  }
}

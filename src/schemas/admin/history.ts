import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import { coverageShape, responseSchema } from './common-schemas.ts'
import { operation } from './operation.ts'
import { sessionPathSchema } from './sessions.ts'

const eventSchema = z.object({
  atMs: z.number().describe('Unix time in milliseconds, by the clock of that node.'),
  nodeId: z
    .string()
    .describe('The node where the event occurred; empty for a loss record, which can span nodes.'),
  event: z
    .enum([
      'connected',
      'disconnected',
      'taken-over',
      'refused',
      'dropping',
      'dropped',
      'limited',
      'publish-denied',
      'session-ended',
      'discarded',
    ])
    .describe(
      'taken-over: replaced by a new connection with the same client id. dropping, dropped: start and end of a period in which messages for the client were dropped. limited: the client hit a rate limit. publish-denied: one or more consecutive messages to topics that the client may not publish to. discarded: a loss record, at the time of its last loss.',
    ),
  remote: z.string().nullable().describe('Address and port of the client.'),
  username: z.string().nullable(),
  cause: z
    .string()
    .nullable()
    .describe(
      'Why the connection ended, as in logs and metrics; left means that the client sent DISCONNECT.',
    ),
  detail: z.string().describe('Human-readable explanation.'),
})

const clientHistorySchema = responseSchema('The recent history of a client.', {
  clientId: z.string(),
  events: z.array(eventSchema).describe('Oldest first. Each node keeps only recent events.'),
  unresponsive: z.array(z.string()).describe('Members that did not respond, whose events are missing.'),
})

const refusalsSchema = responseSchema('Recently refused connections.', {
  refusals: z
    .array(
      eventSchema.omit({ event: true }).extend({
        clientId: z.string(),
        count: z
          .number()
          .describe('Attempts with this client id, user and cause. The other fields describe the latest.'),
      }),
    )
    .describe(`The latest ${limits.listedRefusalsMax}, oldest first.`),
  ...coverageShape,
})

export type RefusalsView = z.output<typeof refusalsSchema>
export type ClientHistoryView = z.output<typeof clientHistorySchema>

export const historyOps = {
  here: operation('GET /api/v1/history/here', {
    summary: 'Show the recent history of a client on this node',
    scope: 'node',
    merge: views => ({ ...views[0], events: mergeEvents(views) }),
    query: sessionPathSchema,
    response: clientHistorySchema,
  }),
  show: operation('GET /api/v1/history', {
    summary: 'Show the recent history of a client on all nodes',
    scope: 'cluster',
    query: sessionPathSchema,
    response: clientHistorySchema,
  }),
  refusalsHere: operation('GET /api/v1/refusals/here', {
    summary: 'List the recently refused connections of this node',
    scope: 'node',
    merge: views => ({ ...views[0], refusals: mergeRefusals(views) }),
    response: refusalsSchema,
  }),
  refusals: operation('GET /api/v1/refusals', {
    summary: 'List the recently refused connections of all nodes',
    scope: 'cluster',
    response: refusalsSchema,
  }),
}

export function mergeRefusals(views: readonly RefusalsView[]): RefusalsView['refusals'] {
  const all = views.flatMap(({ refusals }) => refusals)
  return all.sort((a, b) => a.atMs - b.atMs).slice(-limits.listedRefusalsMax)
}

export function mergeEvents(
  views: readonly Pick<ClientHistoryView, 'events'>[],
): ClientHistoryView['events'] {
  return views.flatMap(({ events }) => events).sort((a, b) => a.atMs - b.atMs)
}

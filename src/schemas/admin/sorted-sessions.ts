/** The sorted session listing. A page begins after a given session, so members keep no cursor and each returns at most one page. */
import { z } from 'zod'
import { fullClientId, fullName, localClientId, localName } from '../../../core/directory/tenant-names.ts'
import { coverageShape, responseSchema, totals } from './common-schemas.ts'
import { operation } from './operation.ts'
import { localSessionSchema, sessionsQuerySchema, type LocalSessionView } from './sessions.ts'

const querySchema = sessionsQuerySchema.omit({ all: true, next: true }).extend({
  text: sessionsQuerySchema.shape.prefix
    .unwrap()
    .optional()
    .describe('Only client ids that contain this text, ignoring case.'),
  sort: z
    .enum(['clientId', 'queued', 'dropped'])
    .default('clientId')
    .describe('queued and dropped sort the highest first, and equal values by client id.'),
  after: z.string().optional().describe('The client id of the last session of the previous page.'),
  afterValue: z
    .int()
    .min(0)
    .optional()
    .describe('The queued or dropped value of that session, whichever is sorted by.'),
})

const pageSchema = responseSchema('A page of sorted sessions.', {
  sessions: z.array(localSessionSchema),
  total: z.number().describe('Sessions that match the filters.'),
  offset: z.number().describe('Matching sessions that precede this page.'),
  ...coverageShape,
})

export type SortedSessionsQuery = z.output<typeof querySchema>
export type SortedSessionsView = z.output<typeof pageSchema>

export const sortedSessionOps = {
  here: operation('GET /api/v1/sorted-sessions/here', {
    summary: 'Count and sort the sessions of this node, paginated',
    scope: 'node',
    merge: (views, _unresponsive, query) => ({ ...views[0], ...mergeSorted(views, query) }),
    query: querySchema,
    response: pageSchema,
  }),
  list: operation('GET /api/v1/sorted-sessions', {
    summary: 'Count and sort the sessions of all nodes, paginated',
    scope: 'cluster',
    tenant: {
      names: { prefix: fullClientId, after: fullClientId, user: fullName },
      others: ['address', 'connected', 'limited', 'limit', 'sort', 'afterValue'],
      defaults: { prefix: '' },
      response: { clientId: localClientId, username: localName },
    },
    query: querySchema.extend({
      node: z.string().min(1).optional().describe('Only the sessions of this node.'),
    }),
    response: pageSchema,
  }),
}

type SortKey = Pick<LocalSessionView, 'clientId' | 'queued' | 'dropped'>

/** Client ids are compared by code unit, so that members with different locales agree. */
export function sessionOrder(sort: SortedSessionsQuery['sort']): (a: SortKey, b: SortKey) => number {
  const byId = (a: SortKey, b: SortKey) => (a.clientId > b.clientId ? 1 : a.clientId < b.clientId ? -1 : 0)
  return sort === 'clientId' ? byId : (a, b) => (b[sort] ?? 0) - (a[sort] ?? 0) || byId(a, b)
}

export function mergeSorted(views: readonly SortedSessionsView[], { sort, limit }: SortedSessionsQuery) {
  const sessions = views.flatMap(view => view.sessions).sort(sessionOrder(sort))
  return { sessions: sessions.slice(0, limit), ...totals(views, 'total', 'offset') }
}

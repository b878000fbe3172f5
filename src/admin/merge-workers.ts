/**
 * Makes a node with several workers respond as one: the first worker, which listens on the admin port, queries all workers and merges their
 * responses. Cluster-wide routes need no merging. Some routes, such as `/api/v1/explain` and `/api/v1/routes`, cover the first worker only.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { DrainStatusView, SessionDetailsView, SessionsQuery } from './routes/control-schemas.ts'
import type { ReloadedView } from './routes/access-routes.ts'
import type { ConnectorsHereView } from './routes/connector-views.ts'
import type { QueuesHereView } from './routes/queue-schemas.ts'
import type { RulesHereView } from './routes/rule-schemas.ts'
import type { AskMember, ForwardedResponse } from './member-proxy.ts'
import type { ClusterStatusView, NodeStatusView } from './routes/status-schemas.ts'
import type { ClientHistoryView } from './routes/history-routes.ts'
import { mergeStats } from './routes/stats-routes.ts'
import { mergeTopics, topicsUrl } from './routes/topic-routes.ts'
import { mergedMetrics } from './merged-metrics.ts'

/** Merges the workers' successful responses, in worker order. `silent` names the workers that failed or timed out. */
type Merge = (answers: readonly never[], silent: readonly string[]) => object

/** Merge functions by method and route. `mergeWorkerResponses` itself merges `/metrics` and the `listings`. */
const merges: Readonly<Record<string, Merge>> = {
  'GET /cluster/status': mergeCluster,
  'GET /api/v1/status': mergeStatus,
  'GET /api/v1/session': mergeSession,
  'GET /api/v1/sessions/:clientId': mergeSession,
  'GET /api/v1/drain': mergeDrain,
  'POST /api/v1/drain': mergeDrain,
  'DELETE /api/v1/drain': mergeDrain,
  'GET /api/v1/log-level': firstOf,
  'POST /api/v1/log-level': firstOf,
  'POST /api/v1/reload': mergeReload,
  'GET /api/v1/history/here': mergeClientHistory,
  'GET /api/v1/story/here': mergeClientHistory,
  'GET /api/v1/queues/here': mergeQueues,
  'GET /api/v1/connector-partitions': mergeConnectors,
  'GET /api/v1/rules/here': mergeRules,
  'GET /api/v1/stats/here': mergeStats,
  'GET /api/v1/topics/here': mergeTopics,
}

type ListingField = 'sessions' | 'subscribers'
type ListingPage = Record<ListingField, object[]> & { readonly next: string | null }

/** The paginated routes, each with the field that has its items. */
const listings: Readonly<Record<string, ListingField>> = {
  'GET /api/v1/sessions': 'sessions',
  'GET /api/v1/subscribers/here': 'subscribers',
}

/** Separates the workers' cursors in the `next` cursor of a listing. */
const CURSOR_SEPARATOR = '~'
/** Replaces the cursor of a worker that did not respond: a cursor cannot be retried, so all later pages report the worker as missing. */
const SILENT_CURSOR = '-'

/**
 * Adds a hook that answers `/metrics`, the `listings` and the routes in `merges` with the merged responses of all `workers`. This
 * worker must be first in that list.
 */
export function mergeWorkerResponses(app: FastifyInstance, workers: readonly string[], ask: AskMember): void {
  const askAll = async (request: FastifyRequest, urlOf: (index: number) => string | undefined) =>
    await Promise.all(
      workers.map(async (worker, index) => {
        const url = urlOf(index)
        const { caller, method, body } = request
        if (url === undefined || caller === undefined) return undefined
        return await ask(worker, { method, url, body, caller: { ...caller, isWorker: true } })
      }),
    )
  app.addHook('preHandler', async (request, reply) => {
    const { url = '' } = request.routeOptions
    if (request.caller === undefined || request.caller.isWorker === true) return
    const name = `${request.method} ${url}`
    const merge = merges[name]
    const field = listings[name]
    if (merge !== undefined) {
      const workerUrl = merge === mergeTopics ? topicsUrl(request.query, workers.length) : request.url
      const answers = await askAll(request, () => workerUrl)
      const [own] = answers
      if (own === undefined) return
      if (own.status >= 300) return await reply.code(own.status).type(own.type).send(own.body)
      const views = answers.filter(isSuccess).map(({ body }) => JSON.parse(body) as never)
      const silent = workers.filter((_, index) => !isSuccess(answers[index]))
      // `silent` (the workers that failed or timed out) is dropped by the serializer if the route's schema lacks that field.
      await reply.code(own.status).send({ ...merge(views, silent), ...(silent.length > 0 && { silent }) })
    } else if (name === 'GET /metrics') {
      const answers = await askAll(request, () => request.url)
      const texts = answers.map(answer => (isSuccess(answer) ? answer.body : undefined))
      await reply.type(answers.find(isSuccess)?.type ?? 'text/plain').send(mergedMetrics(texts))
    } else if (field !== undefined && (request.query as SessionsQuery).all !== true) {
      const cursors = (request.query as SessionsQuery).next?.split(CURSOR_SEPARATOR)
      // A cursor with the wrong number of parts falls through to this worker's route handler, which rejects any that it did not issue.
      if (cursors !== undefined && cursors.length !== workers.length) return
      const urls = pageUrls(request.url, cursors, workers.length)
      const answers = await askAll(request, index => urls[index])
      // This worker's route handler repeats the refusal of an invalid query.
      if (answers[0]?.status === 400) return
      const unknown = answers.find(answer => answer?.status === 404)
      if (unknown !== undefined) return await reply.code(404).type(unknown.type).send(unknown.body)
      const pages = answers.map(answer =>
        isSuccess(answer) ? (JSON.parse(answer.body) as ListingPage) : undefined,
      )
      const next = pages.map((page, index) => {
        if (page !== undefined) return page.next ?? ''
        return cursors?.[index] === '' ? '' : SILENT_CURSOR
      })
      const silent = workers.filter((_, index) => next[index] === SILENT_CURSOR)
      await reply.send({
        nodeId: workers[0],
        [field]: pages.flatMap(page => page?.[field] ?? []),
        next: next.every(isFinished) ? null : next.join(CURSOR_SEPARATOR),
        ...(silent.length > 0 && { silent }),
      })
    }
  })
}

function isSuccess(answer: ForwardedResponse | undefined): answer is ForwardedResponse {
  return answer !== undefined && answer.status < 300
}

function isFinished(cursor: string | undefined): boolean {
  return cursor === '' || cursor === SILENT_CURSOR
}

/** Returns each worker's URL for its share of the page, or undefined for a worker that has no more pages or failed on an earlier one. */
function pageUrls(url: string, nexts: readonly string[] | undefined, count: number): (string | undefined)[] {
  const [path = '', query = ''] = url.split(/\?(.*)/s)
  const parameters = new URLSearchParams(query)
  const limit = Number(parameters.get('limit') ?? 100)
  parameters.set('limit', String(Math.max(1, Math.floor(limit / count))))
  return Array.from({ length: count }, (_, index) => {
    if (isFinished(nexts?.[index])) return undefined
    if (nexts !== undefined) parameters.set('next', nexts[index] ?? '')
    return `${path}?${parameters}`
  })
}

function firstOf([own = {}]: readonly object[]): object {
  return own
}

function mergeCluster(answers: readonly ClusterStatusView[], silent: readonly string[]): ClusterStatusView {
  const [own] = answers as [ClusterStatusView]
  const sum = (key: keyof ClusterStatusView['local']): number =>
    answers.reduce((total, { local }) => total + local[key], 0)
  return {
    ...own,
    ...(silent.length > 0 && { silent: [...silent] }),
    suspended: answers.some(({ suspended }) => suspended),
    local: {
      connections: sum('connections'),
      sessions: sum('sessions'),
      queued: sum('queued'),
      subscriptions: sum('subscriptions'),
      filters: sum('filters'),
    },
  }
}

function mergeStatus(answers: readonly NodeStatusView[], silent: readonly string[]): NodeStatusView {
  const [own] = answers as [NodeStatusView]
  const checks = own.checks.map(check => {
    const failing = answers.flatMap(({ checks, cluster }) =>
      checks
        .filter(({ name, ok }) => name === check.name && !ok)
        .map(({ detail }) => `${cluster.nodeId}: ${detail}`),
    )
    if (failing.length > 0) return { ...check, ok: false, detail: failing.join('; ') }
    if (check.warns === true) return check
    const alike = answers.flatMap(answer => answer.checks.filter(({ name }) => name === check.name))
    return alike.find(({ warns }) => warns) ?? check
  })
  return {
    ready: checks.every(({ ok }) => ok),
    checks,
    cluster: mergeCluster(
      answers.map(({ cluster }) => cluster),
      silent,
    ),
  }
}

/** Takes the details from the worker that holds the session, and the other fields from the first worker. */
function mergeSession(answers: readonly SessionDetailsView[]): SessionDetailsView {
  const [own] = answers as [SessionDetailsView]
  const { local, contents, connection, will } = answers.find(answer => answer.local !== null) ?? own
  return { ...own, local, contents, connection, will }
}

/** Reports `drained` only if every worker responded and is drained: an unresponsive worker may still hold sessions. */
function mergeDrain(answers: readonly DrainStatusView[], silent: readonly string[]): DrainStatusView {
  const [own] = answers as [DrainStatusView]
  const sum = (of: (answer: DrainStatusView) => number): number =>
    answers.reduce((total, answer) => total + of(answer), 0)
  const isAll = (state: DrainStatusView['state']): boolean => answers.every(answer => answer.state === state)
  const isComplete = silent.length === 0
  const waitingFor = answers.find(answer => answer.waitingFor !== null)?.waitingFor ?? null
  return {
    ...own,
    state: isAll('drained') && isComplete ? 'drained' : isAll('idle') ? 'idle' : 'draining',
    connections: sum(({ connections }) => connections),
    sessions: sum(({ sessions }) => sessions),
    clientsAsked: sum(({ clientsAsked }) => clientsAsked),
    sessionsMoved: sum(({ sessionsMoved }) => sessionsMoved),
    offersRefused: sum(({ offersRefused }) => offersRefused),
    messagesForMembers: sum(({ messagesForMembers }) => messagesForMembers),
    messagesForGone: sum(({ messagesForGone }) => messagesForGone),
    waitingFor: isComplete || isAll('idle') ? waitingFor : `a response from ${silent.join(', ')}`,
  }
}

function mergeReload(answers: readonly ReloadedView[]): ReloadedView {
  const [own] = answers as [ReloadedView]
  return { ...own, disconnected: answers.reduce((total, { disconnected }) => total + disconnected, 0) }
}

function mergeRules(answers: readonly RulesHereView[]): RulesHereView {
  return { members: answers.flatMap(({ members }) => members) }
}

function mergeConnectors(answers: readonly ConnectorsHereView[]): ConnectorsHereView {
  const [own] = answers as [ConnectorsHereView]
  return { ...own, partitions: answers.flatMap(({ partitions }) => partitions) }
}

function mergeQueues(answers: readonly QueuesHereView[]): QueuesHereView {
  const [own] = answers as [QueuesHereView]
  return { ...own, queues: answers.flatMap(({ queues }) => queues) }
}

function mergeClientHistory(answers: readonly ClientHistoryView[]): ClientHistoryView {
  const [own] = answers as [ClientHistoryView]
  return { ...own, events: answers.flatMap(({ events }) => events).sort((a, b) => a.atMs - b.atMs) }
}

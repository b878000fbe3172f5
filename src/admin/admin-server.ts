import type { AddressInfo } from 'node:net'
import fastify, { type FastifyInstance } from 'fastify'
import type { BanControl } from '../../core/ports/operator/bans.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { ManagedEtcdStatus } from '../../core/ports/managed-etcd.ts'
import type { ClientHistorySource } from '../../core/ports/operator/client-history.ts'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import type { MessageControl } from '../../core/ports/operator/message-control.ts'
import type { NodeControl } from '../../core/ports/operator/node-control.ts'
import type { NodeStatusSource } from '../../core/ports/operator/node-status.ts'
import type { ConnectorControl } from '../../core/ports/connectors.ts'
import type { RuleControl } from '../../core/ports/rules.ts'
import type { QueueControl } from '../../core/ports/queues.ts'
import type { Rebalancing } from '../../core/ports/operator/rebalancing.ts'
import type { RoutingControl } from '../schemas/admin/routing-control.ts'
import type { TopicSampling } from '../../core/ports/operator/topic-samples.ts'
import type { UserControl } from '../../core/ports/operator/users.ts'
import type { TraceControl } from '../../core/ports/tracing.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { createMetricsRegistry, type MetricsRegistry } from '../observability/metrics-registry.ts'
import { StatsHistory } from '../observability/stats-history.ts'
import { addClientRoutes } from './routes/client-routes.ts'
import { addLogLevelRoutes } from './routes/log-level-routes.ts'
import { addAccessRoutes, type ReloadResult } from './routes/access-routes.ts'
import { Callers, type AdminTokens } from './callers.ts'
import { addControlRoutes } from './routes/control-routes.ts'
import { addDashboard, openPaths } from './dashboard-files.ts'
import { addDirectoryRoutes } from './directory/directory-routes.ts'
import { addErrorResponses, clientErrorHandler, errorHandler } from './error-responses.ts'
import { addMessageRoutes } from './routes/message-routes.ts'
import { addModeRoutes } from './routes/mode-routes.ts'
import { describeRoutes } from './openapi-document.ts'
import { auditRequests } from './audit-log.ts'
import { addMemberProxy } from './member-proxy.ts'
import { addConnectorRoutes } from './routes/connector-routes.ts'
import { addRuleRoutes } from './routes/rule-routes.ts'
import { addQueueRoutes } from './routes/queue-routes.ts'
import { addRebalanceRoutes } from './rebalance/rebalance-routes.ts'
import { serveBothNames } from './renamed-api.ts'
import { errorBody, responseSchemas, schemaErrorFormatter, sendError } from './route-schemas.ts'
import { addEtcdRoutes } from './routes/etcd-routes.ts'
import { addRecoveryRoutes, type Recovery } from './routes/recovery-routes.ts'
import { addRoutingRoutes } from './routes/routing-routes.ts'
import { compilersFactory } from './schema-compilers.ts'
import { skipProxyHeader, type ProxyHeaderParser } from './skip-proxy-header.ts'
import { addHistoryRoutes } from './routes/history-routes.ts'
import { addStatsRoutes } from './routes/stats-routes.ts'
import { addTopicRoutes } from './routes/topic-routes.ts'
import { addTraceRoutes } from './routes/trace-routes.ts'
import { crossSiteFault } from './cross-site-guard.ts'
import { mergeWorkerResponses } from './merge-workers.ts'
import {
  callerSchema,
  clusterStatusSchema,
  clusterStatusView,
  healthSchema,
  nodeStatusSchema,
  readinessSchema,
  readinessView,
} from './routes/status-schemas.ts'
import { addTenantGateway } from './tenants/tenant-gateway.ts'
import { adminApi, type AdminApi } from './admin-api.ts'

/**
 * If any token is configured, every request needs one, except for the dashboard's files, `/health` and the status code
 * of `/ready`.
 */
export interface AdminServerOptions extends AdminTokens {
  readonly host: string
  /** 0 picks a free port. */
  readonly port: number
  readonly source: NodeStatusSource
  readonly warnings?: () => readonly StatusWarning[]
  readonly control: NodeControl
  readonly rebalancing: Rebalancing
  readonly routing: RoutingControl
  readonly tracing: TraceControl
  readonly topics: TopicSampling
  readonly messages: MessageControl
  readonly stories: ClientHistorySource
  readonly others: MemberRequests
  /** Reloads the configuration, users, ACLs and certificates. */
  readonly reload: () => Promise<ReloadResult>
  readonly recovery: Recovery
  readonly etcdStatus?: () => Promise<ManagedEtcdStatus>
  readonly users?: UserControl
  readonly bans: BanControl
  readonly queues: QueueControl
  readonly connectors: ConnectorControl
  readonly rules?: RuleControl | undefined
  readonly logger: Logger
  readonly parseProxyHeader: ProxyHeaderParser
  /**
   * The ids of the node's workers; absent without workers. Only the first worker in this list listens. For node-wide
   * routes, it queries the others over the mesh and merges their responses.
   */
  readonly workers?: readonly string[] | undefined
  /** Returns the member id for a configured id. The two differ for a node or worker that rejoined while its failover was pending. */
  readonly memberIdOf?: (name: string) => string
}

/** A condition that `/api/v1/status` lists among its checks, but that has no bearing on `/ready`. */
export interface StatusWarning {
  readonly name: string
  readonly detail: string
}

export interface AdminServer {
  /** Base URL with the actual port; empty for a worker that does not listen. */
  readonly url: string
  /** Aborts open requests and stops the server. Idempotent. */
  close(): Promise<void>
}

const REQUEST_TIMEOUT_MS = 10_000
/** Maximum length of a path parameter. A percent-encoded client id can exceed Fastify's default. */
const PATH_PART_LENGTH_MAX = 4096
/** Version of the API, not of the software. */
const API_VERSION = '1'

/** Serializer for `/health` and `/ready`, so that a node which is only probed never loads the schema compiler. */
const plainJson = () => JSON.stringify

/** Starts a node's admin server. Rejects with PORT_IN_USE or ADDRESS_UNAVAILABLE. */
export async function createAdminServer(options: AdminServerOptions): Promise<AdminServer> {
  const app = fastify({
    logger: false,
    forceCloseConnections: true,
    requestTimeout: REQUEST_TIMEOUT_MS,
    exposeHeadRoutes: true,
    routerOptions: { maxParamLength: PATH_PART_LENGTH_MAX },
    // Unknown properties are an error instead of being dropped silently.
    ajv: { customOptions: { removeAdditional: false } },
    schemaErrorFormatter,
    schemaController: { compilersFactory },
    frameworkErrors: errorHandler(options.logger),
    clientErrorHandler,
    // Fastify's own 503 response during shutdown would bypass the error handler.
    return503OnClosing: false,
  })
  const callers = new Callers(options, options.users?.tenants)
  const { workers = [], source } = options
  const isListening = workers.length === 0 || workers[0] === source.clusterStatus().nodeId
  const metrics = createMetricsRegistry(source)
  const stats = new StatsHistory(source.metrics())
  const close = async (): Promise<void> => {
    metrics.close()
    stats.close()
    await app.close()
  }
  try {
    skipProxyHeader(app, options.parseProxyHeader, REQUEST_TIMEOUT_MS)
    guard(app, callers)
    addErrorResponses(app, options.logger)
    auditRequests(app, options.logger)
    addTenantGateway(app, callers)
    serveBothNames(app)
    const openApi = describeRoutes(app, {
      info: {
        title: 'Grapevine admin interface',
        version: API_VERSION,
        description: 'Prefix any path with /nodes/<node id> to send the request to that member.',
      },
      components: { securitySchemes: { token: { type: 'http', scheme: 'bearer' } } },
      security: callers.requiresToken ? [{ token: [] }] : [],
    })
    const nodeId = (): string => source.clusterStatus().nodeId
    const askMember = addMemberProxy(app, nodeId, options.others, callers, options.memberIdOf)
    const api = adminApi(app, source, askMember)
    addRoutes(api, options, metrics, openApi)
    addLogLevelRoutes(api, options.logger)
    addRebalanceRoutes(api, options.rebalancing)
    addAccessRoutes(api, options)
    addRecoveryRoutes(api, options.recovery)
    addEtcdRoutes(api, options.etcdStatus)
    addModeRoutes(api, options.control)
    addRoutingRoutes(api, options.routing, options.queues, options.rules)
    addTraceRoutes(api, options.routing, options.tracing)
    addMessageRoutes(api, options.routing, options.messages)
    addControlRoutes(api, options.control)
    addClientRoutes(api, options)
    addHistoryRoutes(api, options.stories)
    addStatsRoutes(api, stats)
    addTopicRoutes(api, options.routing, options.topics)
    addQueueRoutes(api, options.queues)
    addConnectorRoutes(api, options.queues, options.connectors)
    if (options.rules !== undefined) addRuleRoutes(api, options.routing, options.rules)
    if (options.users !== undefined) addDirectoryRoutes(api, options.users)
    if (isListening && workers.length > 1) mergeWorkerResponses(app, workers, askMember)
    addDashboard(app)
    if (isListening) await app.listen({ host: options.host, port: options.port })
    else await app.ready()
  } catch (error) {
    await close()
    throw listenError(error, options)
  }
  return { url: isListening ? urlOf(app) : '', close }
}

/** Authenticates requests, and refuses the browser requests for which `crossSiteFault` returns a reason. */
function guard(app: FastifyInstance, callers: Callers): void {
  // Accept only JSON bodies: a browser sends cross-site forms and plain text without a CORS preflight, but not JSON.
  app.removeContentTypeParser('text/plain')
  app.addHook('onRequest', async (request, reply) => {
    const isMutating = request.method !== 'GET' && request.method !== 'HEAD'
    const fault = crossSiteFault(request.headers, isMutating, callers.requiresToken)
    if (fault !== undefined) await sendError(reply, 'FORBIDDEN', fault)
  })
  app.decorateRequest('caller', undefined)
  app.addHook('onRequest', async (request, reply) => {
    request.caller = callers.find(request.headers.authorization, request.ip)
    if (openPaths.has(request.routeOptions.url) || request.caller !== undefined) return
    await reply
      .code(401)
      .header('www-authenticate', 'Bearer')
      .send(
        errorBody(
          'UNAUTHORIZED',
          'this node requires "Authorization: Bearer <token>" with one of its admin tokens',
        ),
      )
  })
}

function addRoutes(
  api: AdminApi,
  { source, warnings = () => [] }: AdminServerOptions,
  metrics: MetricsRegistry,
  openApi: () => object,
): void {
  api.server.get(
    '/health',
    {
      serializerCompiler: plainJson,
      schema: { summary: 'Liveness probe', security: [], response: responseSchemas({ 200: healthSchema }) },
    },
    () => ({ status: 'ok' }),
  )
  api.server.get(
    '/ready',
    {
      serializerCompiler: plainJson,
      schema: {
        summary: 'Readiness probe; the checks are listed only with a token',
        security: [],
        response: responseSchemas({ 200: readinessSchema, 503: readinessSchema }),
      },
    },
    (request, reply) => {
      const { ready, checks } = readinessView(source.readiness())
      return reply.code(ready ? 200 : 503).send({ ready, checks: request.caller !== undefined ? checks : [] })
    },
  )
  api.get('/cluster/status', 'Show the cluster as this node sees it', { response: clusterStatusSchema }, () =>
    clusterStatusView(source.clusterStatus()),
  )
  api.server.get(
    '/metrics',
    { schema: { summary: 'Metrics in Prometheus text format' } },
    (_request, reply) => reply.type(metrics.contentType).send(metrics.text()),
  )
  api.get('/api/v1/status', 'Show readiness and cluster status', { response: nodeStatusSchema }, () => {
    const { ready, checks } = readinessView(source.readiness())
    checks.push(...warnings().map(warning => ({ ...warning, ok: true, warns: true })))
    return { ready, checks, cluster: clusterStatusView(source.clusterStatus()) }
  })
  api.get(
    '/api/v1/whoami',
    'Show the name and role of the caller',
    { response: callerSchema },
    ({ caller }) => ({ nodeId: api.nodeId(), ...caller }),
  )
  api.server.get('/api/v1/openapi.json', { schema: { summary: 'Get this OpenAPI document' } }, openApi)
}

function urlOf(app: FastifyInstance): string {
  const { address, port, family } = app.server.address() as AddressInfo
  return `http://${family === 'IPv6' ? `[${address}]` : address}:${port}`
}

function listenError(error: unknown, { host, port }: AdminServerOptions): unknown {
  const code = systemErrorCode(error)
  if (code === 'EADDRINUSE') {
    return new GrapevineError(
      'PORT_IN_USE',
      `port ${port} on ${host} is taken, so the admin interface cannot listen; stop what uses it or choose another with --admin.port`,
      { cause: error },
    )
  }
  if (code === 'EADDRNOTAVAIL' || code === 'EACCES' || code === 'ENOTFOUND' || code === 'EAI_AGAIN') {
    return new GrapevineError(
      'ADDRESS_UNAVAILABLE',
      `the admin interface cannot listen on ${host}:${port} (${errorMessage(error)}); choose others with --admin.host and --admin.port`,
      { cause: error },
    )
  }
  return error
}

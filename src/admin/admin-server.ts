import { lookup } from 'node:dns/promises'
import { isIPv6, type AddressInfo } from 'node:net'
import { Server as TlsServer, type SecureContextOptions } from 'node:tls'
import fastify, { type FastifyInstance } from 'fastify'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { addDashboard } from './dashboard-files.ts'
import { addErrorResponses, clientErrorHandler, errorHandler } from './error-responses.ts'
import { auditRequests } from './audit-log.ts'
import { StatsHistory } from '../observability/stats-history.ts'
import { HistoryBackups, type ChartedMember } from './history-backups.ts'
import { addMemberProxy } from './member-proxy.ts'
import { sendUndefinedAsNull } from './undefined-as-null.ts'
import { addFormerFields } from './former-names.ts'
import { abortRevokedRequests } from './revoked-requests.ts'
import { schemaErrorFormatter } from './route-schemas.ts'
import { compilersFactory } from './schema-compilers.ts'
import { screenConnections, type ProxyHeaderParser } from './screen-connections.ts'
import { GeneratedToken } from './generated-token.ts'
import { guard } from './guard.ts'
import { addTenantGateway } from './tenant-gateway.ts'
import { AdminApi } from './admin-api.ts'
import { askMembersAs, type AskMembers } from './ask-members.ts'
import { ROUTES, type RoutePorts } from './routes.ts'

/**
 * If any token is configured, every request needs one, except for the dashboard's files, `/health` and the status code
 * of `/ready`.
 */
export interface AdminServerOptions extends Omit<RoutePorts, 'stats' | 'historyBackups'> {
  /** If false, no port is opened, and only the requests that other members forward are served. */
  readonly enabled?: boolean
  readonly certificate?: {
    /** If set, the port serves only HTTPS. */
    readonly tls: SecureContextOptions | undefined
    /** Registers the server that receives reloaded certificates. */
    attach(server: TlsServer): void
  }
  readonly host: string
  /** 0 picks a free port. */
  readonly port: number
  /** The file of the generated token. Without it and without a configured token, every caller is an operator. */
  readonly tokenFile?: string | undefined
  readonly others: MemberRequests
  readonly members: () => readonly ChartedMember[]
  readonly parseProxyHeader: ProxyHeaderParser
  /**
   * The ids of the node's workers; absent without workers. Only the first worker in this list listens. For node-wide
   * routes, it queries the others over the mesh and merges their responses.
   */
  readonly workers?: readonly string[] | undefined
  /** Returns the member id for a configured id. The two differ for a node or worker that rejoined while its failover was pending. */
  readonly memberIdOf?: (name: string) => string
}

export interface AdminServer {
  /** Base URL with the actual port; empty if the server does not listen. */
  readonly url: string
  /** Queries the members with a viewer's rights, also if the server does not listen. */
  readonly ask: AskMembers
  /** Aborts open requests and stops the server. Idempotent. */
  close(): Promise<void>
}

const REQUEST_TIMEOUT_MS = 10_000
/** Maximum length of a path parameter. A percent-encoded client id can exceed Fastify's default. */
const PATH_PART_LENGTH_MAX = 4096
/** A sign-on proxy sends the JWT and its session cookies. For a member of many groups, they exceed Node's default of 16 KiB. */
const JWT_HEADER_BYTES_MAX = 64 * 1024

/** Starts a node's admin server. Rejects with PORT_IN_USE or ADDRESS_UNAVAILABLE. */
export async function createAdminServer(options: AdminServerOptions): Promise<AdminServer> {
  const { enabled = true, certificate, workers = [], source, callers, tokenFile } = options
  const headerLimit = callers.verifyJwt === undefined ? {} : { maxHeaderSize: JWT_HEADER_BYTES_MAX }
  const app: FastifyInstance = fastify({
    ...(certificate?.tls
      ? { https: { ...headerLimit, ...certificate.tls, handshakeTimeout: REQUEST_TIMEOUT_MS } }
      : { http: headerLimit }),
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
  if (app.server instanceof TlsServer) certificate?.attach(app.server)
  const isFirstWorker = workers.length === 0 || workers[0] === source.clusterStatus().nodeId
  const close = (): Promise<void> => app.close()
  const stats = new StatsHistory(source.metrics())
  const historyBackups = new HistoryBackups(stats, options.others, options.members)
  app.addHook('onClose', async () => {
    historyBackups.close()
    stats.close()
  })
  try {
    screenConnections(app, options.parseProxyHeader, REQUEST_TIMEOUT_MS)
    guard(app, callers)
    abortRevokedRequests(app, callers)
    addErrorResponses(app, options.logger)
    auditRequests(app, options.logger)
    addTenantGateway(app, callers)
    sendUndefinedAsNull(app)
    addFormerFields(app)
    const nodeId = (): string => api.nodeId
    const send = addMemberProxy(app, nodeId, historyBackups.requests, callers, options.memberIdOf)
    const api = new AdminApi(app, source, send, isFirstWorker ? workers : [])
    for (const addRoutes of ROUTES) addRoutes(api, { ...options, stats, historyBackups })
    if (isFirstWorker) historyBackups.start(api.nodeId)
    addDashboard(app)
    await app.ready()
    const ask = askMembersAs({ name: 'node', role: 'viewer', from: '' }, send, source)
    if (!enabled || !isFirstWorker) return { url: '', ask, close }
    if (tokenFile !== undefined)
      callers.generated = await GeneratedToken.open(
        tokenFile,
        () => app.addresses() as AddressInfo[],
        options.logger,
      )
    return { url: await listen(app, options), ask, close }
  } catch (error) {
    await close()
    throw listenError(error, options)
  }
}

/** Returns the base URL. With HTTPS it keeps a configured host name, which clients compare with the certificate. */
async function listen(app: FastifyInstance, { host, port }: AdminServerOptions): Promise<string> {
  const isTls = app.server instanceof TlsServer
  // Given `localhost`, Fastify opens a second server for the other IP version, which would miss reloaded certificates.
  await app.listen({ host: isTls ? (await lookup(host)).address : host, port })
  const bound = app.server.address() as AddressInfo
  const name = isTls ? host : bound.address
  return `${isTls ? 'https' : 'http'}://${isIPv6(name) ? `[${name}]` : name}:${bound.port}`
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

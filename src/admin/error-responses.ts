/** Sends the documented body `{ error: { code, message } }` when an admin request fails in a route, the router or the HTTP parser. */
import type { Socket } from 'node:net'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { errorMessage, GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { isDeeperThan } from '../../core/json-value.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { AdminError, refuse } from './admin-error.ts'

const { STATUS_CODES } = process.getBuiltinModule('node:http')

const NOT_JSON = 'the body must be JSON, with the header Content-Type: application/json'
/**
 * Maximum nesting depth of a request body. It exceeds what any route needs, and prevents a stack overflow in
 * `JSON.stringify`.
 */
const BODY_DEPTH_MAX = 32

/** Handles unknown routes, excessively nested bodies and errors thrown by routes. */
export function addErrorResponses(app: FastifyInstance, logger: Logger): void {
  app.addHook('preValidation', async request => {
    if (!isDeeperThan(request.body, BODY_DEPTH_MAX)) return
    // Drop the body, because the audit log would otherwise serialize it.
    request.body = undefined
    refuse('BAD_REQUEST', `the body is nested more than ${BODY_DEPTH_MAX} levels deep`)
  })
  app.setNotFoundHandler(request =>
    refuse('NOT_FOUND', `there is no ${request.method} ${request.url.split('?')[0] ?? ''} here`),
  )
  app.setErrorHandler(errorHandler(logger))
}

/** Returns the handler for errors from routes and from Fastify's router. */
export function errorHandler(
  logger: Logger,
): (error: unknown, request: FastifyRequest, reply: FastifyReply) => void {
  return (error, request, reply) => {
    const send = (status: number, code: AdminError['code'], message: string): void =>
      void reply.code(status).type('application/json').send({ error: { code, message } })
    if (error instanceof AdminError) return send(error.status, error.code, error.message)
    const { statusCode = 500 } = (error ?? {}) as { statusCode?: number }
    const code = error instanceof GrapevineError ? error.code : undefined
    if (statusCode === 415) return send(415, 'BAD_REQUEST', NOT_JSON)
    if (statusCode >= 400 && statusCode < 500) return send(statusCode, 'BAD_REQUEST', errorMessage(error))
    if (code === 'COORDINATION_UNAVAILABLE') return send(503, code, errorMessage(error))
    if (code === 'MEMBER_SILENT') return send(502, code, errorMessage(error))
    if (code === 'ETCD_FILES_UNUSABLE') return send(500, code, errorMessage(error))
    logger.error('admin request failed', {
      event: 'admin.request-failed',
      url: request.url,
      error: errorMessage(error),
    })
    send(500, 'INTERNAL', 'internal error; see the log of the node')
  }
}

/** Responds to a request that the HTTP parser refused or that did not arrive in time, and closes the connection. */
export function clientErrorHandler(error: Error, socket: Socket): void {
  const code = systemErrorCode(error)
  const [status, message] =
    code === 'ERR_HTTP_REQUEST_TIMEOUT'
      ? [408, 'the request did not arrive in time']
      : code === 'HPE_HEADER_OVERFLOW'
        ? [431, 'the request headers are too large']
        : [400, 'the request is not valid HTTP']
  if (socket.writable && code !== 'ECONNRESET') socket.write(rawErrorResponse(status, message))
  socket.destroy()
}

/** Returns a whole HTTP response, for a connection that reaches no route. `message` must be ASCII. */
export function rawErrorResponse(status: number, message: string): string {
  const body = JSON.stringify({ error: { code: 'BAD_REQUEST', message } })
  return (
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\nConnection: close\r\n` +
    `Content-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`
  )
}

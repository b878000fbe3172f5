import type { FastifyInstance, FastifyRequest } from 'fastify'
import { statusOps } from '../schemas/admin/status.ts'
import { AdminError, refuse } from './admin-error.ts'
import type { Caller, Callers } from './callers.ts'
import { hasForeignHost, isCrossOriginChange, isFromAnotherOrigin } from './cross-site-guard.ts'
import { CHALLENGE_HEADER, formatChallenge } from './token-challenge.ts'

/** Served in full without a token, unless one is configured. */
const MONITORING_PATHS: readonly unknown[] = [statusOps.ready.path, statusOps.metrics.path]

/** Authenticates requests, and refuses those that a foreign page may have sent through a browser. */
export function guard(app: FastifyInstance, callers: Callers): void {
  // Accept only JSON bodies: a browser sends cross-site forms and plain text without a CORS preflight, but not JSON.
  app.removeContentTypeParser('text/plain')
  app.decorateRequest('caller', undefined)
  app.addHook('onRequest', async (request, reply) => {
    const { headers, method, routeOptions } = request
    if (isCrossOriginChange(headers, method))
      refuse(
        'FORBIDDEN',
        'cross-origin requests may not change anything; use the dashboard, or send no Origin header',
      )
    try {
      request.caller = await authenticate(request, callers)
    } catch (error) {
      if (!callers.hasConfiguredToken) {
        checkHost(request)
        if (MONITORING_PATHS.includes(routeOptions.url)) {
          request.caller = { name: 'loopback', role: 'viewer', from: request.ip }
          return
        }
      }
      if (routeOptions.config.role === 'none') return
      if (error instanceof AdminError && error.status === 401) {
        void reply.header('www-authenticate', 'Bearer')
        if (callers.generated)
          void reply.header(CHALLENGE_HEADER, formatChallenge(callers.generated.challenge))
      }
      throw error
    }
    if (!callers.requiresToken) checkHost(request)
  })
}

async function authenticate({ headers, method, ip }: FastifyRequest, callers: Callers): Promise<Caller> {
  const caller = await callers.authenticate(headers.authorization, ip)
  if (caller === undefined) {
    const which = callers.generated
      ? `the token in ${callers.generated.challenge.file}`
      : 'one of its admin tokens'
    refuse('UNAUTHORIZED', `this node requires "Authorization: Bearer <token>" with ${which}`)
  }
  // A sign-on proxy adds the JWT to every request with its cookie, including those that another site's page has caused.
  if (caller.subject !== undefined && isFromAnotherOrigin(headers, method))
    refuse('FORBIDDEN', 'pages of other origins may not use single sign-on; use the dashboard')
  return caller
}

/**
 * For a node without a configured token. Any other node is reached under the operator's own names, and serves only the probes' status
 * and the dashboard's files without a token.
 */
function checkHost({ headers }: FastifyRequest): void {
  if (hasForeignHost(headers))
    refuse(
      'FORBIDDEN',
      `without a token, requests must use localhost, not ${headers.host ?? ''}; set admin.token to use other names`,
    )
}

/**
 * Serves tenant tokens. Their requests never reach a route handler: the gateway sends an equivalent request with full names, and maps the
 * response back. A new route or request field is therefore closed to tenants until tenant-scopes.ts lists it.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { Callers } from '../callers.ts'
import { sendError } from '../route-schemas.ts'
import type { SessionDetailsView } from '../routes/control-schemas.ts'
import {
  isTenantRoute,
  scopeOf,
  withFullNames,
  withLocalNames,
  type Fields,
  type Scope,
} from './tenant-scopes.ts'

/** Call it before any other hook that may answer a request in `preHandler`. */
export function addTenantGateway(app: FastifyInstance, callers: Callers): void {
  app.addHook('onRequest', async (request, reply) => {
    if (request.caller?.tenant !== undefined && !isTenantRoute(routeOf(request)))
      await sendError(reply, 'FORBIDDEN', 'a tenant token cannot use this route')
  })
  app.addHook('preHandler', async (request, reply) => {
    if (request.caller?.tenant === undefined) return
    const { tenant, ...caller } = request.caller
    // A route without a schema for its body would not have validated one.
    const body = request.routeOptions.schema?.body === undefined ? undefined : (request.body as Fields)
    const scope = scopeOf(routeOf(request), body)
    if (scope === undefined)
      return await sendError(reply, 'FORBIDDEN', 'a tenant token cannot select clients by address')
    const fields = Object.keys({ ...(request.params as Fields), ...(request.query as Fields), ...body })
    const refused = fields.find(field => !Object.hasOwn(scope.names, field) && !scope.others.includes(field))
    if (refused !== undefined)
      return await sendError(reply, 'FORBIDDEN', `a tenant token cannot use ${refused}`)
    const method = request.method as 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
    const send = (url: string) =>
      callers.as(caller, authorization =>
        app.inject({
          method,
          url,
          headers: { authorization },
          ...(body && { payload: withFullNames(tenant, scope, body) }),
        }),
      )
    const url = fullUrl(tenant, scope, request)
    let response = await send(url)
    // A tenant cannot use /nodes/ID, so the gateway asks a session's owner for the details.
    const { owner, local } = response.json<Partial<SessionDetailsView>>()
    if (owner?.live === true && local === null)
      response = await send(`/nodes/${encodeURIComponent(owner.nodeId)}${url}`)
    await reply
      .code(response.statusCode)
      .type('application/json')
      .send(JSON.stringify(withLocalNames(tenant, scope, response.json())))
  })
}

function routeOf({ method, routeOptions }: FastifyRequest): string {
  return `${method} ${routeOptions.url ?? ''}`
}

function fullUrl(tenant: string, scope: Scope, request: FastifyRequest): string {
  const params = withFullNames(tenant, scope, request.params as Fields)
  const query = withFullNames(tenant, scope, { ...scope.defaults, ...(request.query as Fields) })
  const path = request.routeOptions.url?.replace(/:(\w+)/g, (_, name: string) =>
    encodeURIComponent(params[name] as string),
  )
  return `${path ?? ''}?${new URLSearchParams(query as Record<string, string>)}`
}

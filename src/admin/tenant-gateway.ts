/**
 * Serves tenant tokens. Their requests never reach a handler: the gateway sends an equivalent request with full names, and maps the
 * response back. An operation or input field is closed to tenants unless the operation's `tenant` mapping lists it.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import { requestOf, type Fields, type TenantMapping } from '../schemas/admin/operation.ts'
import type { SessionDetailsView } from '../schemas/admin/sessions.ts'
import { inputOf } from './admin-api.ts'
import { refuse } from './admin-error.ts'
import type { Callers } from './callers.ts'
import { injectRequest } from './member-proxy.ts'

/** Response fields that hold a client's or the tenant's own data, whose keys are not the API's. */
const OPAQUE = ['acl', 'userProperties']
/** The fields that identify an item of a list. */
const IDENTIFYING = ['name', 'clientId', 'topic']

export function addTenantGateway(app: FastifyInstance, callers: Callers): void {
  app.addHook('onRequest', async request => {
    if (request.caller?.tenant !== undefined) tenantOperation(request)
  })
  app.addHook('preHandler', async (request, reply) => {
    if (request.caller?.tenant === undefined) return
    const { tenant, ...caller } = request.caller
    const operation = tenantOperation(request)
    const input = inputOf(operation, request)
    const mapping = typeof operation.tenant === 'function' ? operation.tenant(input) : operation.tenant
    if (typeof mapping === 'string') refuse('FORBIDDEN', mapping)
    for (const field of Object.keys({ ...(request.query as Fields), ...input }))
      if (!Object.hasOwn(mapping.names, field) && !mapping.others.includes(field))
        refuse('FORBIDDEN', `a tenant token cannot use ${field}`)
    const full = requestOf(operation, withFullNames(tenant, mapping, { ...mapping.defaults, ...input }))
    const send = (prefix: string) => injectRequest(app, callers, { ...full, url: prefix + full.url, caller })
    let response = await send('')
    // A tenant cannot use /nodes/ID, so the gateway asks a session's owner for the details.
    const { owner, local } = JSON.parse(response.body) as Partial<SessionDetailsView>
    if (owner?.live === true && local === null)
      response = await send(`/nodes/${encodeURIComponent(owner.nodeId)}`)
    const body = JSON.stringify(withLocalNames(tenant, mapping, JSON.parse(response.body)))
    await reply.code(response.status).type('application/json').send(body)
  })
}

/** Refuses the request unless its operation has a tenant mapping. */
function tenantOperation({ method, routeOptions }: FastifyRequest) {
  const { operation } = routeOptions.config
  if (operation?.tenant === undefined || operation.method !== method)
    refuse('FORBIDDEN', 'a tenant token cannot use this route')
  return { ...operation, tenant: operation.tenant }
}

/** Maps the fields of a validated request. */
function withFullNames(tenant: string, { names }: TenantMapping, fields: Fields): Fields {
  return Object.fromEntries(
    Object.entries(fields).map(([key, value]) => {
      const map = (text: unknown): unknown => names[key]?.(tenant, String(text)) ?? text
      return [key, Array.isArray(value) ? value.map(map) : map(value)]
    }),
  )
}

/** Maps a response. A list loses its items from outside the tenant, and any other such name becomes null. */
function withLocalNames(tenant: string, mapping: TenantMapping, value: unknown, key = ''): unknown {
  if (typeof value === 'string')
    return Object.hasOwn(mapping.response, key) ? (mapping.response[key]?.(tenant, value) ?? null) : value
  if (typeof value !== 'object' || value === null || OPAQUE.includes(key)) return value
  if (!Array.isArray(value))
    return Object.fromEntries(
      Object.entries(value).map(([field, inner]) => [field, withLocalNames(tenant, mapping, inner, field)]),
    )
  const isForeign = (item: Fields | null): boolean =>
    IDENTIFYING.some(
      field =>
        typeof item?.[field] === 'string' && withLocalNames(tenant, mapping, item[field], field) === null,
    )
  return (value as (Fields | null)[])
    .filter(item => !isForeign(item))
    .map(item => withLocalNames(tenant, mapping, item, key))
}

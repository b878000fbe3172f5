/**
 * Serves renamed routes and JSON fields under both names. Route handlers, the audit log, the CLI and requests between nodes use the former
 * field names, which every release understands.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { LazySchema, type JsonSchema, type RouteSchema } from './lazy-schema.ts'
import { sendError } from './route-schemas.ts'

const FORMER_ROUTES = new Map([
  ['/api/v1/history', '/api/v1/story'],
  ['/api/v1/history/here', '/api/v1/story/here'],
  ['/api/v1/queues/:name/republish', '/api/v1/queues/:name/put-back'],
])

const CURRENT_FIELDS = new Map([
  ['copy', 'replica'],
  ['copyAt', 'replicaHost'],
  ['isCopyAtHand', 'isReplicaAvailable'],
  ['standIn', 'promotedReplica'],
  ['gone', 'offline'],
  ['silent', 'unresponsive'],
  ['underWay', 'inflight'],
  ['answerMs', 'ackTimeoutMs'],
])

type Fields = Record<string, unknown>

/** Returns the path under which a route was first released. */
export function formerRoute(url: string): string {
  return FORMER_ROUTES.get(url) ?? url
}

/** Applies to the routes that are added to `app` from now on. */
export function serveBothNames(app: FastifyInstance): void {
  app.addHook('onRoute', route => {
    const former = FORMER_ROUTES.get(route.url)
    // Fastify adds the HEAD route of each GET itself.
    if (former !== undefined && route.method !== 'HEAD')
      app.route({ ...route, url: former, schema: { ...route.schema, deprecated: true } })
    const { body, response } = (route.schema ?? {}) as RouteSchema
    if (response === undefined) return
    const withBoth = (schema: LazySchema): LazySchema => new LazySchema(() => schemaWithBoth(schema.json))
    const responses = Object.entries(response).map(([status, schema]) => [status, withBoth(schema)] as const)
    route.schema = {
      ...route.schema,
      ...(body && { body: withBoth(body) }),
      response: Object.fromEntries(responses),
    }
  })
  app.addHook('preValidation', copyToFormerFields)
  app.addHook('preHandler', (request, _reply, done) => {
    for (const [, current] of renamedBodyFields(request))
      Reflect.deleteProperty(request.body as Fields, current)
    done()
  })
  app.addHook('preSerialization', ({ routeOptions }, reply, payload, done) => {
    const responses = routeOptions.schema?.response as RouteSchema['response']
    done(null, valueWithBoth(payload, responses?.[reply.statusCode]?.json))
  })
}

function schemaWithBoth(schema: JsonSchema): JsonSchema {
  const { items, properties } = schema
  if (items !== undefined) return { ...schema, items: schemaWithBoth(items) }
  if (properties === undefined) return schema
  const both: Record<string, JsonSchema> = {}
  for (const [name, field] of Object.entries(properties)) {
    const current = CURRENT_FIELDS.get(name)
    const converted = (both[current ?? name] = schemaWithBoth(field))
    if (current !== undefined)
      both[name] = { ...converted, deprecated: true, description: `Former name of ${current}.` }
  }
  return { ...schema, properties: both }
}

/** Follows the schema, so that keys which are user data are left alone. */
function valueWithBoth(value: unknown, { items, properties }: JsonSchema = {}): unknown {
  if (Array.isArray(value)) return value.map(item => valueWithBoth(item, items))
  if (properties === undefined || typeof value !== 'object' || value === null) return value
  const both: Fields = { ...value }
  for (const [name, field] of Object.entries(properties))
    if (name in value)
      both[CURRENT_FIELDS.get(name) ?? name] = both[name] = valueWithBoth((value as Fields)[name], field)
  return both
}

async function copyToFormerFields(request: FastifyRequest, reply: FastifyReply): Promise<void> {
  const body = request.body as Fields
  for (const [former, current] of renamedBodyFields(request))
    if ((body[former] ??= body[current]) !== body[current])
      return await sendError(reply, 'BAD_REQUEST', `${current} conflicts with ${former}, its former name`)
}

/** Returns the renamed fields that the request's body has under their current names. */
function renamedBodyFields({ body, routeOptions }: FastifyRequest): [former: string, current: string][] {
  const properties = (routeOptions.schema?.body as RouteSchema['body'])?.json.properties
  if (properties === undefined || typeof body !== 'object' || body === null) return []
  return [...CURRENT_FIELDS].filter(([former, current]) => former in properties && current in body)
}

/**
 * Serves renamed JSON fields under both names. Handlers, the audit log, the CLI and requests between nodes use the former names, which
 * every release understands.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import { refuse } from './admin-error.ts'
import type { JsonSchema, RouteSchema } from './lazy-schema.ts'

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

/** Applies to the routes that are added to `app` from now on. */
export function serveBothNames(app: FastifyInstance): void {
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

export function schemaWithBoth(schema: JsonSchema): JsonSchema {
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

/** Follows the schema, so that keys which are user data are left alone. Also turns an undefined nullable value into null. */
function valueWithBoth(value: unknown, { items, properties, nullable }: JsonSchema = {}): unknown {
  if (value === undefined && nullable === true) return null
  if (Array.isArray(value)) return value.map(item => valueWithBoth(item, items))
  if (properties === undefined || typeof value !== 'object' || value === null) return value
  const both: Fields = { ...value }
  for (const [name, field] of Object.entries(properties))
    if (name in value)
      both[CURRENT_FIELDS.get(name) ?? name] = both[name] = valueWithBoth((value as Fields)[name], field)
  return both
}

async function copyToFormerFields(request: FastifyRequest): Promise<void> {
  const body = request.body as Fields
  for (const [former, current] of renamedBodyFields(request))
    if ((body[former] ??= body[current]) !== body[current])
      refuse('BAD_REQUEST', `${current} conflicts with ${former}, its former name`)
}

/** Returns the renamed fields that the request's body has under their current names. */
function renamedBodyFields({ body, routeOptions }: FastifyRequest): [former: string, current: string][] {
  const properties = (routeOptions.schema?.body as RouteSchema['body'])?.json.properties
  if (properties === undefined || typeof body !== 'object' || body === null) return []
  return [...CURRENT_FIELDS].filter(([former, current]) => former in properties && current in body)
}

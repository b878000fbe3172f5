import type { FastifyInstance } from 'fastify'
import type { JsonSchema, RouteSchema } from './lazy-schema.ts'

/** Sends null for a nullable field that a handler has left undefined. Applies to the routes that are added to `app` from now on. */
export function sendUndefinedAsNull(app: FastifyInstance): void {
  app.addHook('preSerialization', ({ routeOptions }, reply, payload, done) => {
    const responses = routeOptions.schema?.response as RouteSchema['response']
    done(null, withNulls(payload, responses?.[reply.statusCode]?.json))
  })
}

function withNulls(value: unknown, { items, properties, nullable }: JsonSchema = {}): unknown {
  if (value === undefined && nullable === true) return null
  if (Array.isArray(value)) return value.map(item => withNulls(item, items))
  if (properties === undefined || typeof value !== 'object' || value === null) return value
  const fields: Record<string, unknown> = { ...value }
  for (const [name, schema] of Object.entries(properties))
    if (name in fields) fields[name] = withNulls(fields[name], schema)
  return fields
}

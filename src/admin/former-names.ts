/**
 * The names that a member of release 0.7.0 uses in admin requests to its peers, and reads in their responses. Only such members get them.
 * The other direction needs no conversion, because 0.7.0 accepts and sends the current names too.
 */
import type { FastifyInstance } from 'fastify'
import type { JsonSchema, RouteSchema } from './lazy-schema.ts'

const FORMER_FIELDS = new Map([
  ['replica', 'copy'],
  ['replicaHost', 'copyAt'],
  ['isReplicaAvailable', 'isCopyAtHand'],
  ['promotedReplica', 'standIn'],
  ['offline', 'gone'],
  ['unresponsive', 'silent'],
  ['inflight', 'underWay'],
  ['ackTimeoutMs', 'answerMs'],
])

/** Returns the current URL for one that a member of release 0.7.0 has requested. */
export function currentUrl(url: string): string {
  return url
    .replace(/^\/api\/v1\/story\b/, '/api/v1/history')
    .replace(/^(\/api\/v1\/queues\/[^/]+)\/put-back\b/, '$1/republish')
}

/** Adds the former field names to responses for members of release 0.7.0. Applies to the routes that are added to `app` from now on. */
export function addFormerFields(app: FastifyInstance): void {
  app.addHook('onSend', async ({ caller, routeOptions }, { statusCode }, payload) => {
    if (caller?.readsFormerNames !== true || typeof payload !== 'string') return payload
    const schema = (routeOptions.schema as RouteSchema | undefined)?.response?.[statusCode]?.json
    return schema === undefined ? payload : JSON.stringify(withFormerFields(JSON.parse(payload), schema))
  })
}

/** Follows the schema, so that keys which are user data are left alone. */
function withFormerFields(value: unknown, { items, properties }: JsonSchema = {}): unknown {
  if (Array.isArray(value)) return value.map(item => withFormerFields(item, items))
  if (properties === undefined || typeof value !== 'object' || value === null) return value
  const fields: Record<string, unknown> = { ...value }
  for (const [name, schema] of Object.entries(properties)) {
    fields[name] = withFormerFields(fields[name], schema)
    const former = FORMER_FIELDS.get(name)
    if (former !== undefined) fields[former] = fields[name]
  }
  return fields
}

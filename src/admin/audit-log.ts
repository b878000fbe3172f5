import type { FastifyInstance, FastifyRequest } from 'fastify'
import { limits } from '../../core/limits.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { printable } from '../../core/logging/printable.ts'
import { refuse } from './admin-error.ts'
import { redactedDefinition } from './routes/connector-redaction.ts'

/** Refuses mutating requests from viewers, and writes an audit log line for each authenticated mutating request. */
export function auditRequests(app: FastifyInstance, logger: Logger): void {
  app.addHook('onRequest', async request => {
    if (!isMutating(request) || request.caller?.role !== 'viewer') return
    const fault = `${request.caller.name} is a viewer and has read-only access; this request needs an operator token`
    refuse('FORBIDDEN', fault)
  })
  app.addHook('onSend', async (request, reply, payload) => {
    const { caller, routeOptions } = request
    if (!isMutating(request) || caller === undefined) return
    logger.info('admin order', {
      event: 'admin.audit',
      who: caller.name,
      subject: caller.subject,
      from: caller.from,
      through: caller.through,
      order: `${request.method} ${routeOptions.url ?? ''}`,
      details: details(request, reply.statusCode < 400),
      outcome: reply.statusCode < 400 ? 'done' : errorCode(payload),
    })
  })
}

/** True if the request matches a route that requires the operator role. */
function isMutating({ routeOptions }: FastifyRequest): boolean {
  return routeOptions.url !== undefined && (routeOptions.config.role ?? 'operator') === 'operator'
}

/**
 * Returns the path, query and body parameters as JSON, truncated if too long. Omits `payload`, and a failed request's `definition`, which
 * may hold a secret.
 */
function details({ params, query, body, routeOptions }: FastifyRequest, isDone: boolean): string {
  const fields = typeof body === 'object' && !Array.isArray(body) ? body : undefined
  const all: { definition?: { type: string } } = { ...(params as object), ...(query as object), ...fields }
  // Only a route with a body schema has validated the definition.
  if (isDone && routeOptions.config.operation?.body !== undefined)
    all.definition &&= redactedDefinition(all.definition)
  const hidden = isDone ? ['payload'] : ['payload', 'definition']
  const auditedFields = routeOptions.config.operation?.auditedFields
  const text = auditedFields
    ? JSON.stringify(all, auditedFields)
    : JSON.stringify(all, (name, value: unknown) => (hidden.includes(name) ? undefined : value))
  return printable(text, limits.loggedDetailLengthMax)
}

/** Returns the error code in a response body, or `INTERNAL`. Must not throw: Fastify would send that error instead. */
function errorCode(payload: unknown): string {
  return /"code":"(\w+)"/.exec(String(payload))?.[1] ?? 'INTERNAL'
}

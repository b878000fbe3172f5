import type { FastifyReply, FastifySchemaValidationError } from 'fastify'
import { z } from 'zod'
import type { ErrorCode } from '../../core/errors.ts'
import { adminErrorCodes, type AdminErrorCode } from './error-codes.ts'
import { LazySchema, type JsonSchema } from './lazy-schema.ts'
import { errorSchema } from './routes/status-schemas.ts'

/** Returns the JSON Schema that validates and documents a request. */
export function jsonSchema(schema: z.ZodType): LazySchema {
  return new LazySchema(() => z.toJSONSchema(schema, { target: 'openapi-3.0', io: 'input' }) as JsonSchema)
}

/** Returns response schemas by status, including the error responses that every route can send. */
export function responseSchemas(byStatus: Readonly<Record<number, z.ZodType>>): Record<string, LazySchema> {
  return Object.fromEntries(
    Object.entries({ ...byStatus, '4xx': errorSchema, '5xx': errorSchema }).map(([status, schema]) => [
      status,
      new LazySchema(() => z.toJSONSchema(schema, { target: 'openapi-3.0' }) as JsonSchema),
    ]),
  )
}

/** Returns the body of an error response. Admin API codes are defined in error-codes.ts. */
export function errorBody(code: AdminErrorCode | ErrorCode, message: string): z.output<typeof errorSchema> {
  return { error: { code, message } }
}

/** Sends an error response with the HTTP status that error-codes.ts documents for `code`. */
export function sendError(reply: FastifyReply, code: AdminErrorCode, message: string): FastifyReply {
  const [status] = adminErrorCodes[code]
  return reply.code(status).send(errorBody(code, message))
}

/** Turns validation errors into one message that names the offending fields. `place` is body, querystring or params. */
export function schemaErrorFormatter(errors: FastifySchemaValidationError[], place: string): Error {
  const allowedAt = (path: string): unknown[] =>
    errors
      .filter(({ keyword, instancePath }) => keyword === 'enum' && instancePath === path)
      .flatMap(({ params }) => params['allowedValues'] as unknown[])
  const faults = errors.map(({ keyword, instancePath, params, message }) => {
    if (keyword === 'additionalProperties')
      return `${place} has ${JSON.stringify(params['additionalProperty'])}, which is not a known field`
    // A union of literals yields one error per literal and one for the union. Give them the same text, so that it is reported once.
    const allowed = allowedAt(instancePath)
    if (allowed.length > 0) return `${place}${instancePath} must be one of ${allowed.join(', ')}`
    return `${place}${instancePath} ${message ?? 'is not valid'}`
  })
  return new Error([...new Set(faults)].join('; '))
}

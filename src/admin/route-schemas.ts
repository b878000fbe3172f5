import type { FastifySchemaValidationError } from 'fastify'
import { z } from 'zod'
import { errorSchema } from '../schemas/admin/common-schemas.ts'
import type { Operation } from '../schemas/admin/operation.ts'
import { LazySchema, type JsonSchema, type RouteSchema } from './lazy-schema.ts'

/** Returns the JSON Schemas that validate, serialize and document an operation. */
export function routeSchemaOf({ params, query, body, response, statuses = [200] }: Operation): RouteSchema {
  const responses = (success: z.ZodType) => ({
    ...Object.fromEntries(statuses.map(status => [status, lazy(success, 'output')])),
    '4xx': lazy(errorSchema, 'output'),
    '5xx': lazy(errorSchema, 'output'),
  })
  return {
    ...(params && { params: lazy(params, 'input') }),
    ...(query && { querystring: lazy(query, 'input') }),
    ...(body && { body: lazy(body, 'input') }),
    ...(response && { response: responses(response) }),
  }
}

function lazy(schema: z.ZodType, io: 'input' | 'output'): LazySchema {
  return new LazySchema(() => z.toJSONSchema(schema, { target: 'openapi-3.0', io }) as JsonSchema)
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

import type { FastifyInstance, RouteOptions } from 'fastify'
import type { JsonSchema, RouteSchema } from './lazy-schema.ts'
import { requiredRole } from './required-role.ts'

interface Operation {
  readonly path: string
  readonly method: string
  readonly description: object
}

declare module 'fastify' {
  interface FastifySchema {
    readonly summary?: string
    readonly deprecated?: boolean
    /** Overrides the document's security requirement. */
    readonly security?: readonly object[]
  }
}

/**
 * Collects the schemas of the documented routes added to `app` from now on. Returns a function that builds the OpenAPI 3.0
 * document.
 */
export function describeRoutes(app: FastifyInstance, top: Readonly<Record<string, unknown>>): () => object {
  const operations: (() => Operation)[] = []
  app.addHook('onRoute', route => {
    // Routes without a summary are undocumented: the dashboard's files and the proxy to other nodes.
    if ((route.schema as RouteSchema | undefined)?.summary === undefined) return
    // Omit the HEAD route that Fastify adds for every GET.
    for (const method of [route.method].flat())
      if (method !== 'HEAD') operations.push(() => describeRoute(route, method))
  })
  return () => ({
    openapi: '3.0.3',
    ...top,
    paths: Object.fromEntries(
      Array.from(
        Map.groupBy(
          operations.map(describe => describe()),
          ({ path }) => path,
        ),
        ([path, own]) => [
          path,
          Object.fromEntries(own.map(({ method, description }) => [method, description])),
        ],
      ),
    ),
  })
}

function describeRoute({ url, schema, config = {} }: RouteOptions, method: string): Operation {
  const { summary, deprecated, security, params, querystring, body, response } = (schema ?? {}) as RouteSchema
  const parameters = [...parametersIn('query', querystring?.json), ...parametersIn('path', params?.json)]
  const responses: Record<string, { readonly json: JsonSchema }> = response ?? { 200: { json: {} } }
  return {
    path: url.replace(/:(\w+)/g, '{$1}'),
    method: method.toLowerCase(),
    description: {
      summary,
      deprecated,
      'x-role': requiredRole(method, { url, config }),
      ...(body === undefined ? {} : { requestBody: { required: true, content: json(body.json) } }),
      ...(parameters.length === 0 ? {} : { parameters }),
      security,
      responses: Object.fromEntries(
        Object.entries(responses).map(([status, { json: answer }]) => [
          status.toUpperCase(),
          {
            description: answer.description ?? 'Default Response',
            ...(response === undefined
              ? {}
              : { content: answer.format === 'binary' ? gzip(answer) : json(answer) }),
          },
        ]),
      ),
    },
  }
}

function json(schema: JsonSchema): object {
  return { 'application/json': { schema } }
}

function gzip(schema: JsonSchema): object {
  return { 'application/gzip': { schema } }
}

function parametersIn(place: 'path' | 'query', schema: JsonSchema | undefined): object[] {
  return Object.entries(schema?.properties ?? {}).map(([name, { description, ...own }]) => ({
    schema: own,
    in: place,
    name,
    required: place === 'path' || schema?.required?.includes(name) === true,
    description,
  }))
}

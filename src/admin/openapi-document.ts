import type { Operation } from '../schemas/admin/operation.ts'
import type { JsonSchema, LazySchema } from './lazy-schema.ts'
import { routeSchemaOf } from './route-schemas.ts'

/** Version of the API, not of the software. */
const API_VERSION = '1'

export function openApiDocument(operations: readonly Operation[], requiresToken: boolean): object {
  const paths: Record<string, Record<string, object>> = {}
  for (const operation of operations) {
    const methods = (paths[operation.path.replace(/:(\w+)/g, '{$1}')] ??= {})
    methods[operation.method.toLowerCase()] = describe(operation)
  }
  return {
    openapi: '3.0.3',
    info: {
      title: 'Grapevine admin interface',
      version: API_VERSION,
      description: 'Prefix any path with /nodes/<node id> to send the request to that member.',
    },
    components: { securitySchemes: { token: { type: 'http', scheme: 'bearer' } } },
    security: requiresToken ? [{ token: [] }] : [],
    paths,
  }
}

function describe(operation: Operation): object {
  const { params, querystring, body, response = { 200: undefined } } = routeSchemaOf(operation)
  const parameters = [...parametersIn('query', querystring?.json), ...parametersIn('path', params?.json)]
  return {
    summary: operation.summary,
    'x-role': operation.role,
    requestBody: body && { required: true, content: contentOf(body.json) },
    parameters: parameters.length === 0 ? undefined : parameters,
    security: operation.role === 'none' ? [] : undefined,
    responses: Object.fromEntries(
      Object.entries<LazySchema | undefined>(response).map(([status, schema]) => [
        status.toUpperCase(),
        {
          description: schema?.json.description ?? 'Default Response',
          content: schema && contentOf(schema.json),
        },
      ]),
    ),
  }
}

function contentOf(schema: JsonSchema): object {
  return { [schema.format === 'binary' ? 'application/gzip' : 'application/json']: { schema } }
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

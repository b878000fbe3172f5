/**
 * Factories for Fastify's `schemaController.compilersFactory` option. They load the compilers and compile a route's schema at the first
 * request that needs it: most routes of a node are never requested, and compiling all schemas would take a sixth of the start-up time.
 */
import { createRequire } from 'node:module'
import type * as AjvCompiler from '@fastify/ajv-compiler'
import type * as SerializerCompiler from '@fastify/fast-json-stringify-compiler'
import type { LazySchema } from './lazy-schema.ts'

/** Loads the compilers lazily. Fastify calls a serializer synchronously, so `import()` cannot be used. */
const require = createRequire(import.meta.url)

const buildValidator: AjvCompiler.BuildCompilerFromPool = (schemas, options) => {
  const compiler = once(() =>
    (require('@fastify/ajv-compiler') as typeof AjvCompiler).AjvCompiler()(schemas, options),
  )
  return route => {
    const compiled = once(() => compiler()(withJsonSchema(route)))
    const validate = (value: unknown) => (compiled()(value) ? { value } : { error: compiled().errors })
    // The option is typed for Ajv's own functions, but Fastify documents `{ value }` or `{ error }` for custom validators.
    return validate as unknown as ReturnType<typeof compiled>
  }
}

const buildSerializer: SerializerCompiler.SerializerFactory = (schemas, options) => {
  const compiler = once(() =>
    (require('@fastify/fast-json-stringify-compiler') as typeof SerializerCompiler).SerializerSelector()(
      schemas,
      options,
    ),
  )
  return route => {
    const compiled = once(() => compiler()(withJsonSchema(route)))
    return (data: unknown) => compiled()(data)
  }
}

export const compilersFactory = { buildValidator, buildSerializer }

function withJsonSchema<Route>(route: Route): Route {
  return { ...route, schema: (route as { schema: LazySchema }).schema.json }
}

function once<T>(make: () => T): () => T {
  let made: { readonly value: T } | undefined
  return () => (made ??= { value: make() }).value
}

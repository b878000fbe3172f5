export interface JsonSchema {
  readonly description?: string
  readonly format?: string
  readonly nullable?: boolean
  readonly items?: JsonSchema
  readonly properties?: Readonly<Record<string, JsonSchema>>
  readonly required?: readonly string[]
}

/** A JSON Schema that is built on first use, so that it does not delay a node's start. Fastify passes class instances on unchanged. */
export class LazySchema {
  readonly #build: () => JsonSchema
  #json: JsonSchema | undefined

  constructor(build: () => JsonSchema) {
    this.#build = build
  }

  get json(): JsonSchema {
    return (this.#json ??= this.#build())
  }
}

/** The `schema` option of an admin route. */
export interface RouteSchema {
  readonly params?: LazySchema
  readonly querystring?: LazySchema
  readonly body?: LazySchema
  readonly response?: Readonly<Record<string, LazySchema>>
}

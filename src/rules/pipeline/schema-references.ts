/** Resolves the references within one JSON Schema document. Nothing is ever fetched. */
import { unescape } from 'node:querystring'
import { isObject } from '../../../core/json-value.ts'
import { isPlainObject } from './scope.ts'

export type Schema = Readonly<Record<string, unknown>>

/** Keywords whose values are subschemas by name. */
export const SCHEMA_MAPS = /^(properties|patternProperties|dependentSchemas|dependencies|\$defs|definitions)$/
/** Keywords whose values are data, even if they look like schemas. */
const DATA = /^(const|enum|default|examples)$/
const DEFAULT_BASE = 'schema:/'
/** Stands for `$recursiveAnchor`, which is a dynamic anchor without a name. */
const RECURSIVE = ''

/** A schema with its own `$id`, or the root. */
interface Resource {
  readonly uri: string
  readonly root: Schema
  readonly anchors: Map<string, Schema>
  readonly dynamicAnchors: Map<string, Schema>
}

/** For each dynamic anchor, its outermost definition on the way from the root to a subschema. */
export type DynamicScope = ReadonlyMap<string, Schema>

export class SchemaReferences {
  readonly #draft: number
  readonly #resources = new Map<string, Resource>()
  readonly #places = new Map<unknown, { readonly resource: Resource; readonly path: string }>()

  constructor(root: Schema, draft: number) {
    this.#draft = draft
    this.#index(root, '#', this.#addResource(DEFAULT_BASE, root), false)
  }

  /** Returns the JSON Pointer of a subschema. */
  pathOf(schema: Schema): string {
    return this.#places.get(schema)?.path ?? '#'
  }

  /** Returns the dynamic scope inside `schema`. */
  enter(schema: Schema, outer: DynamicScope): DynamicScope {
    return new Map([...this.#resourceOf(schema).dynamicAnchors, ...outer])
  }

  /** Returns the target of the `$ref`, `$dynamicRef` or `$recursiveRef` of `schema`. */
  resolve(schema: Schema, keyword: string, scope: DynamicScope): Schema | boolean {
    const reference = String(schema[keyword])
    const [uri, fragment] = locate(reference, this.#resourceOf(schema).uri)
    const resource = this.#resources.get(uri)
    if (resource === undefined)
      throw new Error(
        `the remote reference ${reference} is not supported; copy that schema into $defs, with its $id`,
      )
    const isDynamic = keyword !== '$ref' && resource.dynamicAnchors.has(fragment)
    const target =
      (isDynamic ? scope.get(fragment) : undefined) ??
      resource.anchors.get(fragment) ??
      followPointer(resource.root, fragment)
    if (typeof target === 'boolean' || this.#places.has(target)) return target as Schema | boolean
    throw new Error(`the reference ${reference} at ${this.pathOf(schema)} does not name a definition`)
  }

  #resourceOf(schema: Schema): Resource {
    return (this.#places.get(schema)?.resource ?? this.#resources.get(DEFAULT_BASE)) as Resource
  }

  /** Also visits unknown keywords, because a pointer such as `#/components/schemas/a` may lead there. */
  #index(node: unknown, path: string, outer: Resource, isMap: boolean): void {
    if (!isObject(node)) return
    const isSchema = !isMap && isPlainObject(node)
    const resource = isSchema ? this.#identify(node, outer) : outer
    if (isPlainObject(node)) this.#places.set(node, { resource, path })
    for (const [key, value] of Object.entries(node)) {
      if (isSchema && DATA.test(key)) continue
      const step = key.replaceAll('~', '~0').replaceAll('/', '~1')
      this.#index(value, `${path}/${step}`, resource, isSchema && SCHEMA_MAPS.test(key))
    }
  }

  /** Registers the id and anchors of a schema, and returns its resource. */
  #identify(schema: Schema, outer: Resource): Resource {
    const { $anchor, $dynamicAnchor, $recursiveAnchor } = schema
    const id = schema[this.#draft === 4 ? 'id' : '$id']
    const isIgnored = this.#draft <= 7 && '$ref' in schema && schema !== outer.root
    const [uri, fragment] = locate(typeof id === 'string' && !isIgnored ? id : '', outer.uri)
    const resource = this.#resources.get(uri) ?? this.#addResource(uri, schema)
    for (const name of [fragment, $anchor, $dynamicAnchor])
      if (typeof name === 'string' && /^[^/]/.test(name)) resource.anchors.set(name, schema)
    if (typeof $dynamicAnchor === 'string') resource.dynamicAnchors.set($dynamicAnchor, schema)
    if ($recursiveAnchor === true && schema === resource.root) resource.dynamicAnchors.set(RECURSIVE, schema)
    return resource
  }

  #addResource(uri: string, root: Schema): Resource {
    const resource: Resource = { uri, root, anchors: new Map(), dynamicAnchors: new Map() }
    this.#resources.set(uri, resource)
    return resource
  }
}

function locate(reference: string, base: string): [uri: string, fragment: string] {
  const [address = '', fragment = ''] = reference.split('#')
  return [address === '' ? base : (URL.parse(address, base)?.href ?? address), unescape(fragment)]
}

function followPointer(root: Schema, pointer: string): unknown {
  const [first, ...steps] = pointer.split('/')
  let node: unknown = first === '' ? root : undefined
  for (const step of steps) {
    const key = step.replaceAll('~1', '/').replaceAll('~0', '~')
    node = isObject(node) && Object.hasOwn(node, key) ? node[key] : undefined
  }
  return node
}

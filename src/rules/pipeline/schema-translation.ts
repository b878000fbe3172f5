/** Translates a JSON Schema of any supported draft to draft 2020-12, without annotations and with all references in the root's `$defs`. */
import { SCHEMA_MAPS, SchemaReferences, type DynamicScope, type Schema } from './schema-references.ts'
import { isPlainObject } from './scope.ts'

const SUBSCHEMAS_MAX = 2000
const DRAFT =
  /^https?:\/\/json-schema\.org\/(?:draft-0([467])\/|draft\/(2019)-09\/|draft\/2020-12\/)?schema#?$/

const REFERENCE = /^\$(ref|dynamicRef|recursiveRef)$/
/** Keywords whose subschemas apply to the same value as their parent. */
const IN_PLACE = /^(allOf|anyOf|oneOf|not|if|then|else|dependentSchemas|dependencies)$/
/** Keywords whose subschemas apply to the items or properties of a value. */
const NESTED =
  /^(items|(prefix|additional|unevaluated)Items|contains|properties|(pattern|additional|unevaluated)Properties|propertyNames)$/
const ASSERTION =
  /^(type|nullable|const|enum|multipleOf|m(in|ax)(imum|Length|Items|Contains|Properties)|exclusiveM(in|ax)imum|pattern|format|uniqueItems|required|dependentRequired)$/
const ANNOTATION =
  /^(x-.*|\$(schema|id|anchor|dynamicAnchor|recursiveAnchor|vocabulary|comment|defs)|id|definitions|title|description|default|examples?|deprecated|(read|write)Only|content(Encoding|MediaType|Schema))$/
const SINCE_2019 = /^(unevaluated(Items|Properties)|dependent(Schemas|Required)|m(in|ax)Contains)$/

export class SchemaTranslation {
  readonly schema: Schema
  /** Every object in `schema` that is itself a schema, with its location in the original. */
  readonly subschemas = new Map<Record<string, unknown>, string>()
  /** For each keyword that has no effect, a warning about its first use, with the remedy. */
  readonly warnings = new Map<string, string>()
  readonly #draft: number
  readonly #references: SchemaReferences
  /** The targets of references, by location and dynamic scope. */
  readonly #definitions = new Map<string, unknown>()

  constructor(root: Schema) {
    this.#draft = draftOf(root)
    this.#references = new SchemaReferences(root, this.#draft)
    const translated = this.#translate(root, new Map(), []) as Record<string, unknown>
    this.schema = Object.assign(translated, {
      $defs: Object.fromEntries([...this.#definitions.values()].entries()),
    })
  }

  /** `callers` are the enclosing schemas that apply to the same value. Anything but a schema is returned as it is, for Ajv to judge. */
  #translate(node: unknown, outer: DynamicScope, callers: readonly Schema[]): unknown {
    if (Array.isArray(node)) return node.map(item => this.#translate(item, outer, callers))
    if (!isPlainObject(node)) return node
    const result: Record<string, unknown> = {}
    this.subschemas.set(result, this.#references.pathOf(node))
    if (this.subschemas.size > SUBSCHEMAS_MAX)
      throw new Error(`the schema has more than ${SUBSCHEMAS_MAX} subschemas`)
    const scope = this.#references.enter(node, outer)
    const inPlace = [...callers, node]
    const references: unknown[] = []
    for (const [keyword, value] of Object.entries(node)) {
      if (!this.#takesEffect(node, keyword)) continue
      const translate = (inner: unknown): unknown =>
        this.#translate(inner, scope, IN_PLACE.test(keyword) ? inPlace : [])
      if (REFERENCE.test(keyword)) references.push(this.#refer(node, keyword, scope, inPlace))
      else if (ASSERTION.test(keyword)) result[keyword] = value
      else if (SCHEMA_MAPS.test(keyword) && isPlainObject(value))
        result[keyword] = mapValues(value, translate)
      else result[keyword] = translate(value)
    }
    if (references.length > 0) result['allOf'] = [result['allOf'] ?? [], references].flat()
    modernize(result)
    return result
  }

  #takesEffect(schema: Schema, keyword: string): boolean {
    if (ANNOTATION.test(keyword)) return false
    const ignore = (why: string): false => {
      const warning = `${keyword} at ${this.#references.pathOf(schema)} checks nothing: ${why}`
      if (!this.warnings.has(keyword)) this.warnings.set(keyword, warning)
      return false
    }
    if (![REFERENCE, IN_PLACE, NESTED, ASSERTION].some(kind => kind.test(keyword)))
      return ignore('unknown keyword; check its spelling, or prefix it with x- if it is an annotation')
    if (this.#draft <= 7 && '$ref' in schema && keyword !== '$ref')
      return ignore('before draft 2019-09, $ref replaces the keywords next to it; move $ref into allOf')
    if ((this.#draft < 2019 && SINCE_2019.test(keyword)) || (this.#draft < 2020 && keyword === 'prefixItems'))
      return ignore('it belongs to a later draft than $schema names; change $schema')
    return true
  }

  #refer(schema: Schema, keyword: string, scope: DynamicScope, callers: readonly Schema[]): unknown {
    const target = this.#references.resolve(schema, keyword, scope)
    if (typeof target === 'boolean') return target
    if (callers.includes(target))
      throw new Error(`the reference at ${this.#references.pathOf(schema)} forms an endless loop`)
    const anchors = [...scope.values()].map(anchor => this.#references.pathOf(anchor)).sort()
    const name = JSON.stringify([this.#references.pathOf(target), ...anchors])
    if (!this.#definitions.has(name)) {
      // Reserving the name ends the recursion of a schema that refers to itself.
      this.#definitions.set(name, true)
      this.#definitions.set(name, this.#translate(target, scope, callers))
    }
    return { $ref: `#/$defs/${[...this.#definitions.keys()].indexOf(name)}` }
  }
}

function draftOf({ $schema }: Schema): number {
  if ($schema === undefined) return 2020
  const match = typeof $schema === 'string' ? DRAFT.exec($schema) : null
  if (match === null)
    throw new Error(
      `$schema ${JSON.stringify($schema)} is not supported; use draft-04, draft-06, draft-07, 2019-09 or 2020-12`,
    )
  return Number(match[1] ?? match[2] ?? 2020)
}

/** Rewrites the forms that draft 2020-12 or Ajv would refuse. */
function modernize(schema: Record<string, unknown>): void {
  if (Array.isArray(schema['items']))
    Object.assign(schema, { prefixItems: schema['items'], items: schema['additionalItems'] })
  delete schema['additionalItems']
  for (const [flag, bound] of Object.entries({ exclusiveMinimum: 'minimum', exclusiveMaximum: 'maximum' }))
    if (typeof schema[flag] === 'boolean') schema[flag] = schema[flag] ? schema[bound] : undefined
  // OpenAPI's `nullable` only extends `type`.
  if (schema['nullable'] !== true || schema['type'] === undefined) delete schema['nullable']
  if (Array.isArray(schema['enum']) && schema['enum'].length === 0)
    Object.assign(schema, { enum: undefined, not: true })
}

function mapValues(object: Schema, map: (value: unknown) => unknown): Schema {
  return Object.fromEntries(Object.entries(object).map(([name, value]) => [name, map(value)]))
}

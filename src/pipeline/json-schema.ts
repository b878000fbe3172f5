/** Compiles JSON Schemas (2020-12) with a bound on their run time. Ajv and RE2 are loaded on first use. */
import { createRequire } from 'node:module'
import type * as Ajv from 'ajv/dist/2020.js'
import type * as Re2 from 're2js'
import { isPlainObject } from './scope.ts'

const require = createRequire(import.meta.url)
/** Limit on the objects and lists of a schema, with every `$ref` expanded. */
const NODES_MAX = 2000
/** Limit per payload. A pattern takes its size in steps for each character, and a subschema its cost for each item or property. */
const STEPS_MAX = 5_000_000
const STEPS_PER_NODE = 5
const COST_KEYWORD = 'grapevineStepsPerEntry'
/** Keywords that apply a subschema to any number of items or properties. */
const REPEATING =
  /^(items|contains|propertyNames|unevaluatedItems|(additional|pattern|unevaluated)Properties)$/
const LOCAL_REFERENCE = /^#\/(\$defs|definitions)\/([\w.-]+)$/
/** `uniqueItems` takes quadratic time, `$async` would accept everything, and Ajv checks no `format`. The others allow recursion. */
const UNSUPPORTED = ['uniqueItems', '$async', 'format', '$id', '$dynamicRef', '$recursiveRef']
/** Keywords whose values are keyed by names of the user's choice. */
const NAMED = [
  'properties',
  'patternProperties',
  'dependentSchemas',
  'dependentRequired',
  'dependencies',
  '$defs',
  'definitions',
]
const DATA = ['const', 'enum', 'default', 'examples']

type Schema = Readonly<Record<string, unknown>>

let ajv: Ajv.Ajv2020 | undefined
let steps = 0

/** Returns a function that describes the first violation, if any. It throws if the payload exceeds `STEPS_MAX`. */
export function compileSchema({ $id: _, ...given }: Schema): (document: unknown) => string | undefined {
  const schema = withCosts(given)
  ajv ??= new (require('ajv/dist/2020.js') as typeof Ajv).Ajv2020({
    strictTypes: false,
    strictTuples: false,
    allowMatchingProperties: true,
    ownProperties: true,
    keywords: [{ keyword: COST_KEYWORD, errors: false, validate: spendOnEntries }],
    code: { regExp: Object.assign(linearPattern, { code: 'linearPattern' }) },
  })
  steps = 0
  const validate = ajv.compile(schema)
  ajv.removeSchema(schema)
  return document => {
    steps = 0
    if (validate(document)) return undefined
    const { instancePath = '', message = 'is invalid' } = validate.errors?.at(-1) ?? {}
    return `${instancePath.slice(0, 100) || 'the payload'} ${message}`
  }
}

function spend(count: number): void {
  steps += count
  if (steps > STEPS_MAX) throw new Error('the payload is too long for the schema')
}

/** Ajv calls it before the keywords that iterate over `value`. */
function spendOnEntries(cost: number, value: unknown): boolean {
  if (Array.isArray(value)) spend(cost * value.length)
  else if (isPlainObject(value)) spend(cost * Object.keys(value).length)
  return true
}

function linearPattern(source: string): { test(text: string): boolean; toString(): string } {
  const { RE2JS } = require('re2js') as typeof Re2
  const pattern = RE2JS.compile(RE2JS.translateRegExp(source))
  const size = pattern.programSize()
  return {
    test(text) {
      spend((text.length + 1) * size)
      return pattern.test(text)
    },
    // Ajv caches patterns by this string.
    toString: () => source,
  }
}

/** Returns a copy with `COST_KEYWORD` added. Each `$ref` is expanded, because Ajv collects the errors of one in quadratic time. */
function withCosts(root: Schema): Schema {
  let nodes = 0
  let cost = 0
  const copy = (node: unknown): unknown => {
    if (typeof node !== 'object' || node === null) return node
    if (++nodes > NODES_MAX) throw new Error(`the schema is recursive, or has more than ${NODES_MAX} parts`)
    cost += STEPS_PER_NODE
    if (Array.isArray(node)) return node.map(copy)
    const { $ref, ...schema } = node as Record<string, unknown>
    if ($ref !== undefined) schema['allOf'] = [schema['allOf'] ?? [], resolve(root, $ref)].flat()
    let costPerEntry = 0
    for (const [keyword, value] of Object.entries(schema)) {
      if (UNSUPPORTED.includes(keyword)) throw new Error(`the keyword ${keyword} is not supported`)
      const before = cost
      if (NAMED.includes(keyword) && isPlainObject(value))
        schema[keyword] = Object.fromEntries(
          Object.entries(value).map(([name, inner]) => [name, copy(inner)]),
        )
      else if (!DATA.includes(keyword)) schema[keyword] = copy(value)
      else if (keyword === 'enum' && Array.isArray(value)) cost += value.length
      if (REPEATING.test(keyword)) costPerEntry += cost - before
    }
    return costPerEntry === 0 ? schema : { ...schema, [COST_KEYWORD]: costPerEntry }
  }
  return copy(root) as Schema
}

function resolve(root: Schema, reference: unknown): unknown {
  const [, section = '', name = ''] = LOCAL_REFERENCE.exec(String(reference)) ?? []
  const definitions = root[section]
  if (isPlainObject(definitions) && Object.hasOwn(definitions, name)) return definitions[name]
  throw new Error('$ref must have the form #/$defs/NAME, and name a definition')
}

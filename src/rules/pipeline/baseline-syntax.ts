/** Decides whether version 0.3.0 can compile a valid expression or schema. Others are not stored while a member runs that version. */
import { baseEnvironment } from './cel-environment.ts'
import { nodesOf } from './cel-library.ts'
import { ajvLibrary, checkKeywords } from './json-schema.ts'
import { Pattern } from './schema-pattern.ts'
import { DATA, SCHEMA_MAPS, type Schema } from './schema-references.ts'
import { isPlainObject, type Variables } from './scope.ts'

/** The CEL library has these functions, but version 0.3.0 does not offer them. */
const LATER_FUNCTIONS = ['uint', 'bytes', 'duration', 'dyn', 'base64', 'hex']
const LATER_VARIABLES = ['payload', 'nowMicros']
const LATER_KEYWORDS = ['uniqueItems', '$async', 'format', '$id', '$dynamicRef', '$recursiveRef']
const EXPANDED_PARTS_MAX = 2000

export function isBaselineExpression(source: string, variables: Variables): boolean {
  const parsed = baseEnvironment(variables).parse(source)
  const hasLaterName = nodesOf(parsed.ast).some(node =>
    node.op === 'id'
      ? LATER_VARIABLES.includes(node.args)
      : (node.op === 'call' || node.op === 'rcall') && LATER_FUNCTIONS.includes(node.args[0]),
  )
  return !hasLaterName && parsed.check().valid
}

/** Version 0.3.0 expands each `$ref`, and compiles the result as draft 2020-12 in Ajv's strict mode. */
export function isBaselineSchema({ $id: _, ...root }: Schema): boolean {
  let parts = 0
  const expand = (node: unknown): unknown => {
    if (typeof node !== 'object' || node === null) return node
    if (++parts > EXPANDED_PARTS_MAX) throw new Error('recursive or too large')
    if (Array.isArray(node)) return node.map(expand)
    const { $ref, ...schema } = node as Record<string, unknown>
    if ($ref !== undefined) schema['allOf'] = [schema['allOf'] ?? [], definitionOf(root, $ref)].flat()
    for (const [keyword, value] of Object.entries(schema)) {
      if (LATER_KEYWORDS.includes(keyword)) throw new Error('unsupported keyword')
      if ((SCHEMA_MAPS.test(keyword) || keyword === 'dependentRequired') && isPlainObject(value))
        schema[keyword] = Object.fromEntries(
          Object.entries(value).map(([name, inner]) => [name, expand(inner)]),
        )
      else if (!DATA.test(keyword)) schema[keyword] = expand(value)
    }
    return schema
  }
  try {
    const expanded = expand(root) as Schema
    checkKeywords(expanded, '#')
    const regExp = Object.assign((source: string) => new Pattern(source, () => undefined), {
      code: 'Pattern',
    })
    const leniency = { strictTypes: false, strictTuples: false, allowMatchingProperties: true }
    new (ajvLibrary().Ajv2020)({ ...leniency, meta: false, validateSchema: false, code: { regExp } }).compile(
      expanded,
    )
    return true
  } catch {
    return false
  }
}

function definitionOf(root: Schema, reference: unknown): unknown {
  const [, section = '', name = ''] = /^#\/(\$defs|definitions)\/([\w.-]+)$/.exec(String(reference)) ?? []
  const definitions = root[section]
  if (isPlainObject(definitions) && Object.hasOwn(definitions, name)) return definitions[name]
  throw new Error('unsupported reference')
}

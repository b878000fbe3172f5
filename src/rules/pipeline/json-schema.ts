/** Compiles JSON Schemas with a bound on their run time. Ajv is loaded on first use. */
import { createRequire } from 'node:module'
import type * as Ajv from 'ajv/dist/2020.js'
import { isObject } from '../../../core/json-value.ts'
import { ANNOTATION_FORMAT, formatCheck } from './schema-formats.ts'
import { exactKeywords, type Payload } from './schema-keywords.ts'
import { Pattern } from './schema-pattern.ts'
import type { Schema } from './schema-references.ts'
import { SchemaTranslation } from './schema-translation.ts'
import { isPlainObject } from './scope.ts'

const require = createRequire(import.meta.url)
/** Limit per payload. Steps are counted rather than timed, so that every node gives the same verdict. */
const STEPS_MAX = 5_000_000
const STEPS_PER_SUBSCHEMA = 5
const COST_KEYWORD = 'grapevineCost'
/** Keywords that visit every item or property. */
const REPEATING =
  /^(items|contains|propertyNames|unevaluatedItems|(additional|unevaluated|min|max)Properties)$/

/** The steps that one subschema takes, without those of its patterns and of the subschemas below it. */
interface Cost {
  fixed: number
  perEntry: number
  perCharacter: number
  /** For each value nested in the one that is validated. */
  perNestedValue: number
}

interface CompiledSchema {
  /** Describes the first violation, if any. Throws if the payload is not JSON, or exceeds `STEPS_MAX`. */
  readonly violationOf: (payload: Payload) => string | undefined
  /** The parts of the schema that are not enforced, each with its place and the remedy. */
  readonly warnings: readonly string[]
}

let metaValidator: Ajv.Ajv2020 | undefined
let steps = 0

export function compileSchema(given: Schema): CompiledSchema {
  const { schema, subschemas, warnings } = new SchemaTranslation(given)
  // Ajv never frees what it has compiled, so each schema gets its own instance.
  const ajv = createCompiler()
  // Inner subschemas come first, so that an error names the one that is at fault.
  for (const [subschema, path] of [...subschemas].reverse()) {
    checkKeywords(subschema, path)
    const cost = costOf(subschema)
    if (Object.values(cost).some(count => count > 0)) subschema[COST_KEYWORD] = cost
    if (constantsOf(subschema).some(value => Number.isInteger(value) && !Number.isSafeInteger(value)))
      warnings.set(
        'rounded',
        `an integer above 2^53 at ${path} is rounded, so its neighbours match too; send it as a string, or accept a range with minimum and maximum`,
      )
    for (const keyword of ['properties', 'patternProperties', 'dependencies'])
      if (Object.hasOwn(subschema[keyword] ?? {}, '__proto__'))
        warnings.set(
          '__proto__ property',
          `the property __proto__ at ${path}/${keyword} is not checked; match its name with patternProperties and ^__proto__$`,
        )
    const { format } = subschema
    if (typeof format !== 'string' || format in ajv.formats) continue
    const check = formatCheck(format, spend)
    if (check === undefined && !ANNOTATION_FORMAT.test(format))
      warnings.set(
        `format ${format}`,
        `the format ${format} at ${path} is not checked; correct its spelling, or use pattern or x-format instead`,
      )
    ajv.addFormat(format, check ?? true)
  }
  const uses = (keyword: string): boolean => [...subschemas.keys()].some(subschema => keyword in subschema)
  if (uses('unevaluatedProperties')) for (const subschema of subschemas.keys()) trackCondition(subschema)
  if (uses('unevaluatedItems') && ['contains', 'anyOf', 'oneOf', 'if'].some(uses))
    warnings.set(
      'unevaluatedItems',
      'unevaluatedItems may misjudge items that contains, anyOf, oneOf or if evaluate; use items instead',
    )
  const validate = ajv.compile(schema)
  return {
    warnings: [...warnings.values()],
    violationOf(payload) {
      steps = 0
      if (validate.call(payload, payload.document)) return undefined
      const { instancePath = '', message = 'is invalid' } = validate.errors?.at(-1) ?? {}
      return `${instancePath.slice(0, 100) || 'the payload'} ${message}`
    },
  }
}

/** Describes the first part that would not be enforced. Leaves an invalid schema to `compileSchema`, which names its fault. */
export function unenforcedPartOf(schema: Schema): string | undefined {
  try {
    return compileSchema(schema).warnings[0]
  } catch {
    return undefined
  }
}

function ajvLibrary(): typeof Ajv {
  return require('ajv/dist/2020.js') as typeof Ajv
}

/** Throws unless the schema is valid in draft 2020-12. */
function checkKeywords(schema: Schema, path: string): void {
  metaValidator ??= new (ajvLibrary().Ajv2020)()
  if (metaValidator.validateSchema(schema) === true) return
  throw new Error(
    `schema is invalid: ${metaValidator.errorsText(metaValidator.errors?.slice(0, 1), { dataVar: path })}`,
  )
}

function createCompiler(): Ajv.Ajv2020 {
  const { Ajv2020, _ } = ajvLibrary()
  const regExp = Object.assign((source: string) => new Pattern(source, spend), { code: 'Pattern' })
  const ajv = new Ajv2020({
    meta: false,
    validateSchema: false,
    strict: false,
    strictNumbers: true,
    logger: false,
    ownProperties: true,
    inlineRefs: false,
    passContext: true,
    code: { regExp, process: withCheapErrors },
  })
  for (const definition of exactKeywords(spend)) ajv.removeKeyword(definition.keyword).addKeyword(definition)
  ajv.addKeyword({
    keyword: COST_KEYWORD,
    // The steps are counted before any other keyword can do its work or fail.
    before: '$ref',
    code({ gen, schemaValue, data }) {
      gen.code(_`${gen.scopeValue('keyword', { ref: spendOn })}(${schemaValue}, ${data})`)
    },
  })
  return ajv
}

/**
 * Removes two sources of quadratic time from the code that Ajv generates. After each failed `$ref` it copies all errors so far, and for
 * each error or `$ref` it escapes the property names in the path again. The replacements depend on the version that package.json pins.
 */
function withCheapErrors(code: string): string {
  return code
    .replace(/vErrors\.concat\(([\w.]+)\)/g, '(vErrors.push($1.at(-1)), vErrors)')
    .replaceAll('.replace(/~/g, "~0").replace(/\\//g, "~1")', '')
}

/** Ajv counts the properties of an `if` as evaluated even if it fails, and not at all without a branch. It gets `anyOf` right. */
function trackCondition(schema: Record<string, unknown>): void {
  if (!('if' in schema)) return
  schema['if'] = { anyOf: [schema['if']] }
  schema['then'] ??= { allOf: [true] }
}

function costOf(schema: Schema): Cost {
  // Comparing a value with a constant object or list may visit all of that value.
  const perNestedValue = constantsOf(schema).filter(isObject).length
  const cost = { fixed: 0, perEntry: 0, perCharacter: 0, perNestedValue }
  for (const [keyword, value] of Object.entries(schema)) {
    const members: unknown[] = isObject(value) ? Object.values(value) : []
    if (REPEATING.test(keyword)) cost.perEntry += STEPS_PER_SUBSCHEMA
    else if (keyword === 'patternProperties') cost.perEntry += STEPS_PER_SUBSCHEMA * members.length
    else if (/^(all|any|one)Of$/.test(keyword)) cost.fixed += STEPS_PER_SUBSCHEMA * members.length
    else if (/^(not|if)$/.test(keyword)) cost.fixed += STEPS_PER_SUBSCHEMA
    else if (/^m(in|ax)Length$/.test(keyword)) cost.perCharacter += 1 / 4
    else if (keyword !== 'type' && keyword !== '$defs') cost.fixed += members.flat().length
  }
  return cost
}

function constantsOf(schema: Schema): unknown[] {
  return [schema['const'], ...((schema['enum'] ?? []) as unknown[])]
}

function spendOn({ fixed, perEntry, perCharacter, perNestedValue }: Cost, value: unknown): void {
  spend(fixed)
  if (perNestedValue > 0) spend(perNestedValue * countValues(value))
  if (typeof value === 'string') spend(perCharacter * value.length)
  else if (Array.isArray(value)) spend(perEntry * value.length)
  else if (perEntry > 0 && isPlainObject(value)) spend(perEntry * Object.keys(value).length)
}

function countValues(value: unknown): number {
  if (!isObject(value)) return 1
  return Object.values(value).reduce<number>((sum, inner) => sum + countValues(inner), 1)
}

function spend(count: number): void {
  steps += count
  if (steps > STEPS_MAX) throw new Error('the payload is too long for the schema')
}

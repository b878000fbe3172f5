/** Compiles JSON Schemas (2020-12) whose run time is linear in the payload. Ajv and RE2 are loaded on first use. */
import { createRequire } from 'node:module'
import type * as Ajv from 'ajv/dist/2020.js'
import type * as Re2 from 're2js'
import { isPlainObject } from './scope.ts'

const require = createRequire(import.meta.url)
/** Limit on the objects and lists of a schema, with every `$ref` expanded. */
const NODES_MAX = 2000
/** Limit per payload on the characters that patterns read, each multiplied by the size of its pattern. */
const PATTERN_STEPS_MAX = 5_000_000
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
let patternSteps = 0

/** Returns a function that describes the first violation, if any. It throws if the payload exceeds `PATTERN_STEPS_MAX`. */
export function compileSchema({ $id: _, ...schema }: Schema): (document: unknown) => string | undefined {
  checkCost(schema)
  ajv ??= new (require('ajv/dist/2020.js') as typeof Ajv).Ajv2020({
    strictTypes: false,
    strictTuples: false,
    allowMatchingProperties: true,
    ownProperties: true,
    code: { regExp: Object.assign(linearPattern, { code: 'linearPattern' }) },
  })
  patternSteps = 0
  const validate = ajv.compile(schema)
  ajv.removeSchema(schema)
  return document => {
    patternSteps = 0
    if (validate(document)) return undefined
    const { instancePath = '', message = 'is invalid' } = validate.errors?.at(-1) ?? {}
    return `${instancePath.slice(0, 100) || 'the payload'} ${message}`
  }
}

function linearPattern(source: string): { test(text: string): boolean; toString(): string } {
  const { RE2JS } = require('re2js') as typeof Re2
  const pattern = RE2JS.compile(RE2JS.translateRegExp(source))
  const size = pattern.programSize()
  return {
    test(text) {
      patternSteps += (text.length + 1) * size
      if (patternSteps > PATTERN_STEPS_MAX)
        throw new Error("the payload is too long for the schema's patterns")
      return pattern.test(text)
    },
    // Ajv caches patterns by this string.
    toString: () => source,
  }
}

function checkCost(root: Schema): void {
  const pending: unknown[] = [root]
  let count = 0
  while (pending.length > 0) {
    const node = pending.pop()
    if (typeof node !== 'object' || node === null) continue
    if (++count > NODES_MAX) throw new Error(`the schema is recursive, or has more than ${NODES_MAX} parts`)
    for (const [keyword, value] of Object.entries(node as Schema)) {
      if (UNSUPPORTED.includes(keyword)) throw new Error(`the keyword ${keyword} is not supported`)
      if (keyword === '$ref') pending.push(resolve(root, String(value)))
      else if (NAMED.includes(keyword) && isPlainObject(value)) pending.push(Object.values(value))
      else if (!DATA.includes(keyword)) pending.push(value)
    }
  }
}

function resolve(root: Schema, reference: string): unknown {
  const [, section, name = ''] = LOCAL_REFERENCE.exec(reference) ?? []
  if (section === undefined) throw new Error('$ref must have the form #/$defs/NAME')
  return (root[section] as Schema | undefined)?.[name]
}

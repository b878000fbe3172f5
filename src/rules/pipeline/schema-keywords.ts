/** Replaces two keywords of Ajv, whose `multipleOf` divides in binary floating point, and whose `uniqueItems` takes quadratic time. */
import type { FuncKeywordDefinition } from 'ajv/dist/2020.js'
import { decimalOf } from './exact-number.ts'
import type { Spend } from './schema-pattern.ts'
import { isPlainObject, type PayloadScope } from './scope.ts'

const STEPS_PER_VALUE = 10

export type Payload = Pick<PayloadScope, 'document' | 'exactDocument'>
type Container = Record<string, unknown>
type Place = { parentData?: Container; parentDataProperty: string | number }

/** For each payload, the objects and lists of `exactDocument` by their counterparts in `document`. */
const counterparts = new WeakMap<Payload, Map<unknown, Container>>()

/** Ajv validates `document`, and must pass the `Payload` as `this`. */
export function exactKeywords(spend: Spend): (FuncKeywordDefinition & { keyword: string })[] {
  return [
    {
      keyword: 'multipleOf',
      type: 'number',
      errors: false,
      error: { message: ({ schema }) => `must be multiple of ${String(schema)}` },
      validate(this: Payload, step: number, value: number, _schema?: unknown, place?: Place) {
        if (Number.isSafeInteger(value) && Number.isSafeInteger(step)) return value % step === 0
        // Devices print 21.4 as 21.399999999999999 too, so only a large integer is taken digit by digit.
        const exact = Math.abs(value) > Number.MAX_SAFE_INTEGER ? exactValue(this, value, place) : value
        return Number.isFinite(value) && isMultiple(String(exact), String(step), spend)
      },
    },
    {
      keyword: 'uniqueItems',
      type: 'array',
      errors: false,
      error: { message: 'must NOT have duplicate items' },
      validate(this: Payload, isRequired: boolean, value: unknown[], _schema?: unknown, place?: Place) {
        if (!isRequired) return true
        const items = exactValue(this, value, place) as unknown[]
        return new Set(items.map(item => canonicalText(item, spend))).size === items.length
      },
    },
  ]
}

function isMultiple(literal: string, stepLiteral: string, spend: Spend): boolean {
  const value = decimalOf(literal)
  const step = decimalOf(stepLiteral)
  const shift = value.exponent - step.exponent
  spend(STEPS_PER_VALUE + literal.length + Math.max(0, shift))
  if (value.digits === '') return true
  return shift >= 0 && (BigInt(value.digits) * 10n ** BigInt(shift)) % BigInt(step.digits) === 0n
}

/** Equal JSON values have the same text, whatever the order of their properties. */
function canonicalText(value: unknown, spend: Spend): string {
  let text: string
  if (Array.isArray(value)) text = `[${value.map(item => canonicalText(item, spend)).join()}]`
  else if (isPlainObject(value)) {
    const members = Object.keys(value).map(
      name => `${JSON.stringify(name)}:${canonicalText(value[name], spend)}`,
    )
    text = `{${members.sort().join()}}`
  } else text = typeof value === 'string' ? JSON.stringify(value) : String(value)
  spend(STEPS_PER_VALUE + text.length / 8)
  return text
}

function exactValue(payload: Payload, value: unknown, place: Place | undefined): unknown {
  const { document, exactDocument } = payload
  if (exactDocument === document) return value
  if (place?.parentData === undefined) return exactDocument
  let containers = counterparts.get(payload)
  if (containers === undefined) {
    containers = new Map()
    counterparts.set(payload, containers)
    pair(document, exactDocument, containers)
  }
  return containers.get(place.parentData)?.[place.parentDataProperty]
}

function pair(value: unknown, exact: unknown, containers: Map<unknown, Container>): void {
  if (typeof value !== 'object' || value === null) return
  containers.set(value, exact as Container)
  const exactMembers = Object.values(exact as Container)
  Object.values(value).forEach((member, at) => pair(member, exactMembers[at], containers))
}

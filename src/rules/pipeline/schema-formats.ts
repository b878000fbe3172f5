/** The values of the JSON Schema keyword `format` that are checked. */
import { createRequire } from 'node:module'
import { Pattern, type Spend } from './schema-pattern.ts'

const require = createRequire(import.meta.url)

type Check = (text: string) => boolean

/** ajv-formats checks these in linear time. */
const LINEAR = /^(date|time|date-time|duration|hostname|ipv4|ipv6|uuid|(relative-)?json-pointer)$/
/** Their regular expressions may backtrack, so they run as a `Pattern`. */
const BACKTRACKING = /^(email|uri-reference|uri-template)$/
/** ajv-formats refuses some valid values of these, such as an address with a quoted name or an IP literal. */
const OWN: Readonly<Record<string, RegExp>> = {
  email:
    /^([\w!#$%&'*+/=?^`{|}~-]+(\.[\w!#$%&'*+/=?^`{|}~-]+)*|"([ !#-[\]-~]|\\[ -~])*")@([a-z\d]+((-+|\.)[a-z\d]+)*|\[(\d+(\.\d+){3}|IPv6:[\da-f:.]+)\])$/i,
  'uri-template': /^([^\s"<>\\^`{|}]|\{[+#./;?&=,!@|]?[\w%][\w%.,:*]*\})*$/,
}
/** Each is checked as its ASCII counterpart, with every other character counting as a letter. */
const INTERNATIONAL = new Map([
  ['iri', 'uri'],
  ['iri-reference', 'uri-reference'],
  ['idn-email', 'email'],
  ['idn-hostname', 'hostname'],
])

/** With these formats, OpenAPI and schema generators name a storage type or a hint for forms. */
export const ANNOTATION_FORMAT = /^(u?int\d*|float|double|byte|binary|password)$/

/** Returns undefined for a format that cannot be checked. */
export function formatCheck(name: string, spend: Spend): Check | undefined {
  const check = unmeteredCheck(name, spend)
  if (check === undefined) return undefined
  return text => {
    spend(text.length)
    return check(text)
  }
}

function unmeteredCheck(name: string, spend: Spend): Check | undefined {
  const counterpart = INTERNATIONAL.get(name)
  if (counterpart !== undefined) {
    const check = unmeteredCheck(counterpart, spend) as Check
    return text => check(text.replace(/[\u00a0-\u{10ffff}]/gu, 'x'))
  }
  if (name === 'uri') {
    const isReference = unmeteredCheck('uri-reference', spend) as Check
    return text => /^[a-z][a-z\d+.-]*:[^"]*$/i.test(text) && isReference(text)
  }
  if (!LINEAR.test(name) && !BACKTRACKING.test(name)) return undefined
  const { fullFormats } = require('ajv-formats/dist/formats.js') as { fullFormats: Record<string, unknown> }
  const format = OWN[name] ?? (fullFormats[name] as RegExp | { validate: Check })
  if (!(format instanceof RegExp)) return format.validate
  const pattern = BACKTRACKING.test(name) ? new Pattern(format, spend) : format
  return text => pattern.test(text)
}

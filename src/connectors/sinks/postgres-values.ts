/**
 * Encodes mapped rows as JSON. PostgreSQL parses each value as text of its column's type; the values that it would misread are converted
 * here.
 */
import type pg from 'pg'
import { errorMessage } from '../../../core/errors.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { wellFormed } from '../../rules/pipeline/cel-conversions.ts'
import { isNumber } from '../../rules/pipeline/exact-number.ts'
import { toJson } from '../../rules/pipeline/template.ts'
import { EPOCH_UNITS, isEpoch, parseIsoTime, Timestamp } from '../../rules/pipeline/time-values.ts'
import type { MappedMessage } from '../mapping/mapping.ts'

/** Only within these years is the unit of an epoch time inferred. Another number may be an uptime, or come from an unset clock. */
const YEAR_2000_SECONDS = 946_684_800
const YEAR_2100_SECONDS = 4_102_444_800
const COMPACT_DATE = /^(19|20)\d{6}$/
/** A time of day that is followed by an offset, or by the name of a zone other than UTC. */
const OTHER_ZONE = /[:T]\d[\d.]*(?: ?[AP]M)? ?(?:GMT|UTC)?(?:[+-][0:]{0,5}[1-9]|(?!GMT|UTC)[a-z]{3})/i
const RELATIVE_TIME = /\b(now|today|tomorrow|yesterday)\b/i

/** `template` is the column's template in the mapping. */
type Convert = (value: unknown, template: string) => unknown

const TYPES: readonly { name: string; oid: number; arrayOid: number; convert: Convert }[] = [
  { name: 'bytea', oid: 17, arrayOid: 1001, convert: toBytea },
  { name: 'date', oid: 1082, arrayOid: 1182, convert: toPointInTime },
  { name: 'timestamptz', oid: 1184, arrayOid: 1185, convert: toPointInTime },
  { name: 'timestamp', oid: 1114, arrayOid: 1115, convert: toUtc },
  { name: 'time', oid: 1083, arrayOid: 1183, convert: toTimeOfDay },
  { name: 'timetz', oid: 1266, arrayOid: 1270, convert: toTimeOfDay },
]

/** A value does not suit its column, so its message is at fault. */
export class ValueError extends Error {}

/** `fields` describes the mapped columns. PostgreSQL reports a domain as its base type. */
export function encodeRows(
  batch: readonly MappedMessage[],
  fields: readonly pg.FieldDef[],
  templates: Readonly<Record<string, string>>,
): string {
  const encoders = fields.map(({ name, dataTypeID }) => {
    const convert = converterOf(dataTypeID, templates[name] ?? '')
    const key = JSON.stringify(name)
    return ({ row }: MappedMessage): string => {
      try {
        return `${key}:${toJson(convert(row?.get(name)))}`
      } catch (cause) {
        throw new ValueError(`column ${name}: ${errorMessage(cause)}`, { cause })
      }
    }
  })
  return `[${batch.map(message => `{${encoders.map(encode => encode(message)).join()}}`).join()}]`
}

function converterOf(oid: number, template: string): (value: unknown) => unknown {
  const type = TYPES.find(one => one.oid === oid || one.arrayOid === oid)
  // A constant is the operator's own PostgreSQL literal.
  if (type === undefined || !template.includes('${')) return value => value
  const convert = (value: unknown): unknown => (value === null ? null : type.convert(value, template))
  if (oid === type.oid) return convert
  const convertItem = (item: unknown): unknown =>
    Array.isArray(item) ? item.map(convertItem) : convert(item)
  return value => (Array.isArray(value) ? convertItem(value) : value)
}

/** PostgreSQL would take each backslash as the start of an escape. */
function toBytea(value: unknown, template: string): string {
  if (value instanceof Uint8Array) return `\\x${asBuffer(value).toString('hex')}`
  const text = typeof value === 'string' ? wellFormed(value) : toJson(value)
  const isHexFormat = template.includes('\\x') || (template.includes('json') && /^\\x[\da-f]*$/i.test(text))
  return isHexFormat ? text : toBytea(Buffer.from(text), template)
}

/** PostgreSQL would read a number as the digits of a date, and would skip the punctuation of a list or map. */
function toPointInTime(value: unknown): Timestamp | string {
  if (value instanceof Timestamp) return value
  if (typeof value !== 'string' && !isNumber(value))
    throw new Error('expected a time as a string or a number')
  const text = String(value).trim()
  if (RELATIVE_TIME.test(text)) throw new Error('a relative time such as now would change with each retry')
  if (!isEpoch(text)) {
    if (/(?<![\d.])\d{9}/.test(text)) throw new Error('expected a date, or an epoch time without other text')
    return text
  }
  if (COMPACT_DATE.test(text)) return text
  const unit = EPOCH_UNITS.find((_, index) => {
    const seconds = Number(text) / 1000 ** index
    return seconds >= YEAR_2000_SECONDS && seconds < YEAR_2100_SECONDS
  })
  if (unit !== undefined) return Timestamp.fromEpoch(text, unit)
  throw new Error(
    "the number is no epoch time in the years 2000 to 2099; name its unit, as in timestamp(json.ts, 'ms')",
  )
}

/** For a `timestamp` column, PostgreSQL would discard the offset without applying it. */
function toUtc(value: unknown): Timestamp | string {
  const time = toPointInTime(value)
  if (typeof time !== 'string') return time
  const parsed = parseIsoTime(time)
  if (parsed === undefined && OTHER_ZONE.test(time))
    throw new Error(
      'a time with a zone must be in RFC 3339 format, unless the column has the type timestamptz',
    )
  return parsed ?? time
}

function toTimeOfDay(value: unknown): string {
  if (typeof value === 'string' && !RELATIVE_TIME.test(value)) return value
  throw new Error('expected a time of day as a string, such as 10:11:12')
}

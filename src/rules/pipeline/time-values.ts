/** CEL's timestamps and durations, with nanosecond precision. Nothing here depends on the node's time zone. */
import { scaled, type ExactNumber } from './exact-number.ts'

const MILLISECOND = 1_000_000n
const SECOND = 1000n * MILLISECOND
const YEAR_1 = -62_135_596_800n * SECOND
const YEAR_10000 = 253_402_300_800n * SECOND
const DURATION_MAX = 315_576_000_000n * SECOND
const TEXT_LENGTH_MAX = 64

export const EPOCH_UNITS = ['s', 'ms', 'us', 'ns']
const DURATION_UNITS = {
  h: 3600n * SECOND,
  m: 60n * SECOND,
  s: SECOND,
  ms: MILLISECOND,
  us: 1000n,
  µs: 1000n,
  ns: 1n,
}
const DURATION_PART = /(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|ms|s|m|h)/g

/** RFC 3339, and the ISO 8601 forms without seconds, without an offset, or with a shorter offset. */
const ISO_TIME =
  /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(?::((?:[0-5]\d|60)(?:\.\d+)?))? ?(?:Z|([+-](?:[01]\d|2[0-3]))(?::?([0-5]\d))?)?$/i

export class Timestamp {
  /** Since 1970. */
  readonly nanos: bigint

  constructor(nanos: bigint) {
    if (nanos < YEAR_1 || nanos >= YEAR_10000)
      throw new Error(
        "the time is outside the years 1 to 9999; a number may need its unit, as in timestamp(json.ts, 'ms')",
      )
    this.nanos = nanos
  }

  /** A time without an offset is in UTC. */
  static parse(text: string): Timestamp {
    const timestamp = parseIsoTime(text)
    if (timestamp === undefined)
      throw new Error('expected a valid RFC 3339 time, such as 2026-03-05T10:11:12Z')
    return timestamp
  }

  static fromEpoch(count: number | bigint | ExactNumber | string, unit = 's'): Timestamp {
    if (!isEpoch(String(count))) throw new Error('expected a finite number of time units')
    return new Timestamp(scaled(String(count), placesOf(unit)))
  }

  /** Rounds down. */
  toEpoch(unit: string): bigint {
    const size = 10n ** BigInt(placesOf(unit))
    return this.nanos / size - (this.nanos % size < 0n ? 1n : 0n)
  }

  /** RFC 3339 in UTC, with 3, 6 or 9 decimals. */
  toJSON(): string {
    const ms = this.toEpoch('ms')
    const rest = String(this.nanos - ms * MILLISECOND).padStart(6, '0')
    return new Date(Number(ms)).toISOString().replace('Z', `${rest.replace(/(000)+$/, '')}Z`)
  }

  /** RFC 3339 in UTC, without trailing zeros. */
  toString(): string {
    return this.toJSON().replace(/\.?0*Z/, 'Z')
  }
}

export class Duration {
  readonly nanos: bigint

  constructor(nanos: bigint) {
    if (nanos < -DURATION_MAX || nanos > DURATION_MAX) throw new Error('the duration exceeds 10,000 years')
    this.nanos = nanos
  }

  static parse(text: string): Duration {
    const parts = text.replace(/^[+-]/, '').replace(/^0$/, '0s')
    if (parts === '' || parts.length > TEXT_LENGTH_MAX || parts.replace(DURATION_PART, '') !== '')
      throw new Error('expected a duration, such as 1h30m or 0.5s')
    let nanos = 0n
    for (const [, count = '', unit] of parts.matchAll(DURATION_PART))
      nanos += (scaled(count, 18) * DURATION_UNITS[unit as keyof typeof DURATION_UNITS]) / 10n ** 18n
    return new Duration(text.startsWith('-') ? -nanos : nanos)
  }

  toString(): string {
    const size = this.nanos < 0n ? -this.nanos : this.nanos
    const fraction = `.${String(size % SECOND).padStart(9, '0')}`.replace(/\.?0*$/, '')
    return `${this.nanos < 0n ? '-' : ''}${size / SECOND}${fraction}s`
  }
}

/** True if the text is a finite decimal number. */
export function isEpoch(text: string): boolean {
  return /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(text) && Number.isFinite(Number(text))
}

/** A leap second counts as the first second of the next minute. */
export function parseIsoTime(text: string): Timestamp | undefined {
  const [, date, minute = '', seconds = '0', zoneHours = '+00', zoneMinutes = '00'] =
    ISO_TIME.exec(text) ?? []
  if (date === undefined) return undefined
  const ms = Date.parse(`${date}T${minute}${zoneHours}:${zoneMinutes}`)
  // `Date` turns 30 February into a day in March.
  if (Number.isNaN(ms) || !new Date(date).toISOString().startsWith(date)) return undefined
  const nanos = scaled(seconds, 9)
  return minute === '24:00' && nanos > 0n ? undefined : new Timestamp(BigInt(ms) * MILLISECOND + nanos)
}

/** Returns the power of ten that converts the unit to nanoseconds. */
function placesOf(unit: string): number {
  if (!EPOCH_UNITS.includes(unit)) throw new Error(`the unit must be one of ${EPOCH_UNITS.join(', ')}`)
  return 9 - 3 * EPOCH_UNITS.indexOf(unit)
}

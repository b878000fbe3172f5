/** Keeps the digits of JSON numbers that a double cannot hold, such as 64-bit ids and times in nanoseconds. */

/** A double holds every number of up to 15 digits, unless it underflows. V8 skips ahead for a repeated class, but not for `{16}`. */
const MANY_DIGITS = new RegExp('[\\d.]'.repeat(16))
const TINY_EXPONENT = /[eE]-\d\d\d/
const STRING_OR_LONG_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.]{15,}(?:e[+-]?\d+)?|-?\d[\d.]*e-\d{3,}/gi

/** The value is `sign digits × 10^exponent`. `digits` has no leading or trailing zero, so it is empty for 0. */
interface Decimal {
  readonly sign: string
  readonly digits: string
  readonly exponent: number
}

/** A finite JSON number with all its digits. Expressions treat it as a double, and arithmetic rounds it to one. */
export class ExactNumber {
  /** Undefined if the number has a fraction. */
  readonly integer: bigint | undefined
  readonly #literal: string
  readonly #double: number

  constructor(literal: string) {
    this.#literal = literal
    this.#double = Number(literal)
    if (/^-?\d+$/.test(literal)) this.integer = BigInt(literal)
    else if (decimalOf(literal).exponent >= 0) this.integer = scaled(literal, 0)
  }

  valueOf(): number {
    return this.#double
  }

  toString(): string {
    return String(this.integer ?? this.#literal)
  }
}

export function isNumber(value: unknown): value is number | bigint | ExactNumber {
  return typeof value === 'number' || typeof value === 'bigint' || value instanceof ExactNumber
}

/** `literal` must be a finite number in decimal notation. */
export function decimalOf(literal: string): Decimal {
  const [, sign = '', whole = '', fraction = '', exponent = '0'] =
    /^(-?)(\d*)\.?(\d*)(?:e(.+))?/i.exec(literal) ?? []
  const all = (whole + fraction).replace(/^0+/, '')
  if (all === '') return { sign: '', digits: '', exponent: 0 }
  let end = all.length
  while (all[end - 1] === '0') end--
  return { sign, digits: all.slice(0, end), exponent: Number(exponent) - fraction.length + all.length - end }
}

/** Returns `literal × 10^places`, rounded toward zero. */
export function scaled(literal: string, places: number): bigint {
  const { sign, digits, exponent } = decimalOf(literal)
  const length = Math.max(0, digits.length + exponent + places)
  return BigInt(`${sign}0${digits.slice(0, length).padEnd(length, '0')}`)
}

/** `document` is the result of `JSON.parse(text)`. Returns it if no number lost digits, and otherwise a copy with `ExactNumber`s. */
export function withExactNumbers(document: unknown, text: string): unknown {
  if (!MANY_DIGITS.test(text) && !TINY_EXPONENT.test(text)) return document
  // A reviver could read the literals too, but it would be called for every value of the payload.
  const quoted = text.replace(STRING_OR_LONG_NUMBER, token =>
    token.startsWith('"') || fitsDouble(token) ? token : `"${token}"`,
  )
  return quoted.length === text.length ? document : restoreNumbers(JSON.parse(quoted), document)
}

function fitsDouble(literal: string): boolean {
  const value = Number(literal)
  // An infinite number stays a double, which templates and conversions refuse.
  if (!Number.isFinite(value)) return true
  if (Math.abs(value) > Number.MAX_SAFE_INTEGER) return false
  return String(value) === literal || decimalOf(String(value)).digits === decimalOf(literal).digits
}

/** Replaces, in place, each string of `quoted` that is a number in `original`. */
function restoreNumbers(quoted: unknown, original: unknown): unknown {
  if (typeof quoted === 'string' && typeof original === 'number') return new ExactNumber(quoted)
  if (typeof quoted !== 'object' || quoted === null) return quoted
  const members = quoted as Record<string, unknown>
  for (const key of Array.isArray(quoted) ? quoted.keys() : Object.keys(quoted))
    members[key] = restoreNumbers(members[key], (original as typeof members)[key])
  return quoted
}

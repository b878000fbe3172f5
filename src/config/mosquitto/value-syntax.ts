/** The value types of mosquitto.conf. Each parser takes the rest of the line and throws an Error if the value is missing or invalid. */

export type Value = string | number | boolean
export type Syntax = (rest: string) => Value

const INT_MAX = 2 ** 31 - 1
const DAY = 86_400
const SECONDS: Readonly<Record<string, number>> = {
  s: 1,
  h: 3600,
  d: DAY,
  w: 7 * DAY,
  m: 30 * DAY,
  y: 365 * DAY,
}

/** Splits at spaces only; a tab is part of its word. */
export function words(rest: string): string[] {
  return rest.split(' ').filter(word => word !== '')
}

/** Cuts a value at a word, other than the first, that begins with `#`. Only some directives allow such a comment. */
export function withoutComment(value: string): string {
  return value.replace(/ #.*/, '').trimEnd()
}

/** Returns the whole rest of the line: `#` does not start a comment here. */
export function text(rest: string): string {
  if (rest.trim() === '') throw new Error('the value is missing')
  return rest.trim()
}

/** Parses the first word as a boolean. Like Mosquitto, ignores the rest of the line. */
export function boolean(rest: string): boolean {
  const [word] = words(rest)
  if (word === 'true' || word === '1') return true
  if (word === 'false' || word === '0') return false
  throw new Error('expected true or false')
}

export function oneOf(...choices: readonly string[]): Syntax {
  return rest => {
    const [word = ''] = words(rest)
    if (!choices.includes(word)) throw new Error(`expected one of ${choices.join(', ')}`)
    return word
  }
}

/** Returns a parser that reads a word's leading digits, as Mosquitto 2.0 does: `10k` is 10. */
export function integer(min = -INT_MAX, max = INT_MAX): (rest: string) => number {
  return rest => {
    const [word = ''] = words(rest)
    const value = Number.parseInt(word, 10)
    if (/^\s*[+-]?0(x|\d+)/i.test(word) && (/x/i.test(word) || Math.abs(value) > 7))
      throw new Error('Mosquitto 2.0 and 2.1 read a leading 0 differently; write a plain decimal number')
    if (Number.isNaN(value)) throw new Error('expected a number')
    if (value < min || value > max) throw new Error(`expected a number from ${min} to ${max}`)
    return value
  }
}

/** Parses a duration with a unit suffix and returns it in seconds. */
export function duration(rest: string): number {
  const [, count = '0', unit = ''] = /^\+?(\d{1,9})([shdwmy])$/.exec(words(rest)[0] ?? '') ?? []
  const seconds = Number(count) * (SECONDS[unit] ?? 0)
  if (seconds === 0) throw new Error('expected a duration like 14d (units: s, h, d, w, m, y)')
  return seconds
}

import { UsageError } from '../../errors.ts'

/** Parses the value of `--name`. Throws a UsageError unless it is a whole number in the inclusive range. */
export function wholeNumber(name: string, text: string, from: number, to: number): number {
  const value = /^\d+$/.test(text) ? Number(text) : NaN
  if (value >= from && value <= to) return value
  throw new UsageError(`${name}: expected a whole number from ${from} to ${to}, got ${text}`)
}

const prefixes = [
  { from: 1e12, unit: 'T' },
  { from: 1e9, unit: 'G' },
  { from: 1e6, unit: 'M' },
  { from: 1e3, unit: 'k' },
] as const

/** Formats a number for charts and their tables, with an SI prefix from 1,000 up: 0.05, 12, 1.5k, 20M. */
export function shortNumber(value: number): string {
  if (value === Infinity) return '∞'
  const size = Math.abs(value)
  for (const { from, unit } of prefixes) if (size >= from) return significant(value / from) + unit
  return significant(value)
}

/** Formats a number with up to three significant digits, or as an integer from 100 up. */
function significant(value: number): string {
  if (value === 0) return '0'
  if (Math.abs(value) >= 100) return String(Math.round(value))
  return String(Number(value.toPrecision(3)))
}

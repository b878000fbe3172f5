/** Durations and sizes written with a unit, such as `1h30m` or `512MiB`. */

/** The base unit of a configuration key: plain numbers are read in it, and suffixed values are converted to it. */
export type Unit = 'milliseconds' | 'seconds' | 'bytes'

const SECOND_MS = 1000
const MINUTE_MS = 60 * SECOND_MS
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS

type Factors = readonly (readonly [suffix: RegExp, factor: number])[]

const DURATIONS: Factors = [
  [/^(ms|msecs?|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, SECOND_MS],
  [/^(m|mins?|minutes?)$/i, MINUTE_MS],
  [/^(h|hrs?|hours?)$/i, HOUR_MS],
  [/^(d|days?)$/i, DAY_MS],
  [/^(w|weeks?)$/i, 7 * DAY_MS],
]

/** Bare K, M, G and T are not accepted: they are powers of 1000 in Kubernetes, and of 1024 in Docker. */
const SIZES: Factors = [
  [/^(b|bytes?)$/i, 1],
  ...['k', 'm', 'g', 't'].flatMap((prefix, index): Factors => [
    [new RegExp(`^${prefix}b$`, 'i'), 1000 ** (index + 1)],
    [new RegExp(`^${prefix}ib?$`, 'i'), 1024 ** (index + 1)],
  ]),
]

const TERM = /(\d{1,16}(?:\.\d{1,9})?)\s*([a-z]+)\s*/giy

/**
 * Converts text with a unit suffix to a whole number of `unit`, rounding sizes up. Returns undefined for other text,
 * plain numbers included, and for a duration that is not a whole number of `unit`, since rounding to 0 could mean "no limit".
 */
export function parseQuantity(text: string, unit: Unit): number | undefined {
  const terms = [...text.matchAll(TERM)]
  const isSize = unit === 'bytes'
  if (terms.length === 0 || terms.map(([term]) => term).join('') !== text) return undefined
  if (isSize && terms.length > 1) return undefined
  let total = 0
  for (const [, count, suffix = ''] of terms) {
    const factor = (isSize ? SIZES : DURATIONS).find(([pattern]) => pattern.test(suffix))?.[1]
    // `1M` could be a minute or a month.
    if (factor === undefined || suffix === 'M') return undefined
    total += Number(count) * factor
  }
  // Removes floating-point error, as in 1.1 * 3_600_000.
  const value = Number((unit === 'seconds' ? total / SECOND_MS : total).toPrecision(15))
  if (isSize) return Math.ceil(value)
  return Number.isInteger(value) ? value : undefined
}

/** Describes the accepted forms, for error messages. */
export function quantityForms(unit: Unit): string {
  return unit === 'bytes'
    ? 'a number of bytes or a size such as 512MiB or 1GB (units: B, kB, MB, GB, TB, KiB, MiB, GiB, TiB)'
    : `a whole number of ${unit} or a duration such as 10s, 1h30m or 7d (units: ms, s, m, h, d, w)`
}

/**
 * The median of independent runs, with a distribution-free confidence interval from order statistics (the inverted sign
 * test). Tail latencies are skewed and often bimodal, and a run that never converges is infinite, so an interval that
 * assumes a normal distribution would be wrong.
 */

export const CONFIDENCE = 0.95
/** The smallest sample whose range covers the median with `CONFIDENCE`. */
export const SAMPLES_MIN = Math.ceil(1 - Math.log2(1 - CONFIDENCE))

export interface Estimate {
  readonly median: number
  readonly low: number
  readonly high: number
}

/** The bounds are values of the sample. Below `SAMPLES_MIN` values they are its minimum and maximum. */
export function estimateMedian(values: readonly number[]): Estimate {
  const sorted = values.toSorted((a, b) => a - b)
  const { rank } = intervalRank(values.length)
  const at = (index: number): number => sorted.at(index) ?? Number.NaN
  const middle = (sorted.length - 1) / 2
  return { median: (at(Math.floor(middle)) + at(Math.ceil(middle))) / 2, low: at(rank - 1), high: at(-rank) }
}

export function median(values: readonly number[]): number {
  return estimateMedian(values).median
}

/**
 * Returns the rank of the interval's bounds, counted from either end, and the probability that they enclose the true
 * median. The number of values below the median has the distribution Binomial(count, ½).
 */
export function intervalRank(count: number): { readonly rank: number; readonly confidence: number } {
  let probability = 0.5 ** count
  let tail = probability
  for (let rank = 1; ; rank++) {
    probability *= (count - rank + 1) / rank
    if (1 - 2 * (tail + probability) < CONFIDENCE) return { rank, confidence: 1 - 2 * tail }
    tail += probability
  }
}

import { shortNumber } from './number-text.ts'

/** An axis: maps a value to a percentage of its length, and lists its ticks. */
export interface Scale {
  readonly at: (value: number) => number
  readonly ticks: readonly { readonly at: number; readonly text: string }[]
}

interface ScaleOptions {
  /** Approximate number of ticks. */
  readonly ticks: number
  /** Starts a linear axis at or below zero, and a logarithmic one below the smallest positive value, so that short bars are visible. */
  readonly hasZero?: boolean
}

/**
 * Returns an axis that covers all finite values. A linear axis starts at or below zero if `hasZero` is set or the minimum is
 * positive and below half the maximum. A logarithmic axis spans whole decades and places non-positive values at its origin.
 */
export function scaleOf(values: readonly number[], isLogarithmic: boolean, options: ScaleOptions): Scale {
  const finite = values.filter(Number.isFinite)
  return isLogarithmic ? logarithmic(finite, options) : linear(finite, options)
}

function linear(values: readonly number[], { ticks, hasZero }: ScaleOptions): Scale {
  const [least, most] = extent(values, [0, 1])
  const startsAtZero = hasZero === true || (least > 0 && least < most / 2)
  const from = startsAtZero ? Math.min(0, least) : least
  const to = most === from ? from + 1 : most
  const step = roundStep((to - from) / ticks)
  const low = hasZero === true ? Math.floor(from / step + EPSILON) * step : from
  const high = hasZero === true ? Math.ceil(to / step - EPSILON) * step : to
  const at = (value: number): number => ((value - low) / (high - low)) * 100
  // Multiply instead of adding steps, so that rounding errors do not accumulate.
  const marks: number[] = []
  for (let index = Math.ceil(low / step - EPSILON); index <= high / step + EPSILON; index++)
    marks.push(index * step)
  return {
    at: value => clamped(at(value)),
    ticks: marks.map(value => ({ at: at(value), text: shortNumber(value) })),
  }
}

/** Tolerance that keeps floating-point error from extending an axis by one tick or dropping its last tick. */
const EPSILON = 1e-9

/** Rounds to the nearest 1, 2 or 5 times a power of ten. */
function roundStep(step: number): number {
  const decade = 10 ** Math.floor(Math.log10(step))
  const digits = step / decade
  return decade * (digits < 1.5 ? 1 : digits < 3.5 ? 2 : digits < 7.5 ? 5 : 10)
}

function logarithmic(values: readonly number[], { ticks, hasZero }: ScaleOptions): Scale {
  const [least, most] = extent(
    values.filter(value => value > 0),
    [1, 10],
  )
  const from = hasZero === true ? least / 2 : least
  const low = 10 ** Math.floor(Math.log10(from) + EPSILON)
  const high = 10 ** Math.ceil(Math.log10(most === least ? least * 10 : most) - EPSILON)
  const at = (value: number): number => (Math.log(value / low) / Math.log(high / low)) * 100
  const decades = Math.round(Math.log10(high / low))
  // If the axis spans few decades, add ticks at 2 and 5 times each power of ten.
  const steps = decades <= ticks / 3 ? [1, 2, 5] : [1]
  const every = Math.max(1, Math.ceil(decades / ticks))
  const marks: number[] = []
  for (let decade = Math.round(Math.log10(low)); decade <= Math.round(Math.log10(high)); decade += every)
    for (const step of steps) if (step * 10 ** decade <= high * 1.001) marks.push(step * 10 ** decade)
  return {
    at: value => (value > 0 ? clamped(at(value)) : 0),
    ticks: marks.map(value => ({ at: clamped(at(value)), text: shortNumber(value) })),
  }
}

function extent(values: readonly number[], otherwise: [number, number]): [number, number] {
  if (values.length === 0) return otherwise
  let [least, most] = [Infinity, -Infinity]
  for (const value of values) {
    least = Math.min(least, value)
    most = Math.max(most, value)
  }
  return [least, most]
}

function clamped(percent: number): number {
  return Math.min(100, Math.max(0, percent))
}

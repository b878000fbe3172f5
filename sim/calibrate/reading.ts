import { median } from '../../bench/report/statistics.ts'
import type { Constant, ConstantName } from '../constants/constants.ts'

/** The value of one constant in each repetition. */
export interface Reading {
  readonly name: ConstantName
  readonly runs: readonly number[]
  readonly mainThreadShare?: number
  /** Describes how the constant was measured. */
  readonly how: string
}

/**
 * Returns the rounded median of the repetitions and, if there are several, notes their range.
 * Returns undefined unless the median is positive and finite: noise can exceed a cost that is the difference of two measurements.
 */
export function constantOf({ runs, how, mainThreadShare }: Reading): Constant | undefined {
  const value = rounded(median(runs))
  if (!(value > 0 && Number.isFinite(value))) return undefined
  const range = `${rounded(Math.min(...runs))} to ${rounded(Math.max(...runs))}`
  return {
    value,
    origin: 'measured',
    how: runs.length === 1 ? how : `${how}; ${runs.length} runs, ${range}`,
    ...(mainThreadShare !== undefined && { mainThreadShare: rounded(mainThreadShare) }),
  }
}

/** Rounds to three significant digits. */
export function rounded(value: number): number {
  return Number(value.toPrecision(3))
}

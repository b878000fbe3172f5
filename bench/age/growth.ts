import { median, slope, sum } from '../report/statistics.ts'

/** The share by which the last third may exceed the second, beyond noise. */
export const GROWTH_MAX = 0.1
const BLOCKS_PER_THIRD = 4

export interface Growth {
  readonly second: number
  readonly last: number
  /** In the figure's unit. */
  readonly noise: number
  readonly isGrowing: boolean
}

/**
 * Compares the last third of a run with the second. Each third has four blocks, and its level is the mean of their medians. Noise is twice
 * the standard error of the difference. It comes from the blocks' scatter around a straight line, so steady growth is not noise.
 * Returns undefined if a block has no points.
 */
export function growthOf(
  points: readonly (readonly [seconds: number, value: number])[],
  runSeconds: number,
): Growth | undefined {
  const blockOf = (seconds: number): number =>
    Math.ceil((seconds / runSeconds) * 3 * BLOCKS_PER_THIRD) - 1 - BLOCKS_PER_THIRD
  const blocks = Array.from({ length: 2 * BLOCKS_PER_THIRD }, (_, block) =>
    median(points.filter(([seconds]) => blockOf(seconds) === block).map(([, value]) => value)),
  )
  if (blocks.some(Number.isNaN)) return undefined
  const second = sum(blocks.slice(0, BLOCKS_PER_THIRD)) / BLOCKS_PER_THIRD
  const last = sum(blocks.slice(BLOCKS_PER_THIRD)) / BLOCKS_PER_THIRD
  const rise = slope(blocks.map((level, block) => [block, level]))
  const onLine = (block: number): number => (second + last) / 2 + rise * (block - (blocks.length - 1) / 2)
  const variance = sum(blocks.map((level, block) => (level - onLine(block)) ** 2)) / (blocks.length - 2)
  const noise = 2 * Math.sqrt((2 * variance) / BLOCKS_PER_THIRD)
  return { second, last, noise, isGrowing: last > second * (1 + GROWTH_MAX) + noise }
}

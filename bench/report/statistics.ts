/** Returns the median, or NaN for empty input. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b)
  const middle = sorted.length >> 1
  const upper = sorted[middle] ?? Number.NaN
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2
}

/** The median of each key over those rows that have it. */
export function medians(rows: readonly Record<string, number>[]): Record<string, number> {
  const keys = new Set(rows.flatMap(row => Object.keys(row)))
  return Object.fromEntries(
    [...keys].map(key => [key, median(rows.flatMap(row => (row[key] === undefined ? [] : [row[key]])))]),
  )
}

/** Returns the row whose `key` is nearest the median. Used for data that has no median, such as curves. */
export function typicalRow<T extends { metrics: Record<string, number> }>(
  rows: readonly T[],
  key: string,
): T | undefined {
  const middle = median(rows.map(row => row.metrics[key] ?? Number.NaN))
  const distance = (row: T) => Math.abs((row.metrics[key] ?? Number.NaN) - middle)
  return [...rows].sort((a, b) => distance(a) - distance(b))[0]
}

/** Returns the given percentile of the values; NaN if there are none. */
export function percentile(values: readonly number[], percent: number): number {
  const sorted = [...values].sort((a, b) => a - b)
  return sorted[Math.min(sorted.length - 1, Math.floor((percent / 100) * sorted.length))] ?? Number.NaN
}

/** Returns the slope of the least-squares line through the points. */
export function slope(points: readonly (readonly [x: number, y: number])[]): number {
  const meanX = points.reduce((sum, [x]) => sum + x, 0) / points.length
  const covariance = points.reduce((sum, [x, y]) => sum + (x - meanX) * y, 0)
  return covariance / points.reduce((sum, [x]) => sum + (x - meanX) ** 2, 0)
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}

export interface Line {
  readonly slope: number
  readonly intercept: number
}

/** Returns the least-squares line through the points, which must have at least two distinct x values. */
export function lineThrough(points: readonly (readonly [x: number, y: number])[]): Line {
  const meanX = points.reduce((sum, [x]) => sum + x, 0) / points.length
  const meanY = points.reduce((sum, [, y]) => sum + y, 0) / points.length
  const slope =
    points.reduce((sum, [x, y]) => sum + (x - meanX) * (y - meanY), 0) /
    points.reduce((sum, [x]) => sum + (x - meanX) ** 2, 0)
  return { slope, intercept: meanY - slope * meanX }
}

const SWEEPS = 20_000

/** Returns the x ≥ 0 that minimizes the squared errors of all equations row · x = target, by coordinate descent. */
export function nonNegativeLeastSquares(
  equations: readonly (readonly [row: readonly number[], target: number])[],
): number[] {
  const dot = (a: readonly number[], b: readonly number[]) =>
    a.reduce((sum, value, i) => sum + value * (b[i] ?? 0), 0)
  const columns = (equations[0]?.[0] ?? []).map((_, index) => equations.map(([row]) => row[index] ?? 0))
  const targets = equations.map(([, target]) => target)
  const normal = columns.map(column => ({
    row: columns.map(other => dot(column, other)),
    target: dot(column, targets),
    diagonal: dot(column, column),
  }))
  const x = columns.map(() => 0)
  for (let sweep = 0; sweep < SWEEPS; sweep++)
    for (const [i, { row, target, diagonal }] of normal.entries())
      x[i] = Math.max(0, (x[i] ?? 0) + (target - dot(row, x)) / diagonal)
  return x
}

/** Decides whether a series of measurements at equal intervals still grows in its last third. */

/**
 * Returns the rise from the highest value of the middle third to the lowest value of the last sixth, or 0 if the series does not grow.
 * The rise must exceed `resolution` and every fall in the last two thirds, so that neither noise nor a sawtooth counts. The series must
 * also have risen in both halves of the last third, so that neither a single step nor a filled cache counts. The first third may be
 * missing.
 */
export function growthOf(values: readonly number[], resolution: number): number {
  if (values.length < 4) return 0
  const sixth = Math.ceil(values.length / 6)
  const middle = values.slice(-4 * sixth, -2 * sixth)
  const late = values.slice(-2 * sixth, -sixth)
  const last = values.slice(-sixth)
  const judged = [...middle, ...late, ...last]
  const largestFall = Math.max(...judged.slice(1).map((value, i) => (judged[i] as number) - value))
  const rise = Math.min(...last) - Math.max(...middle)
  const keepsRising = isAbove(late, middle) && isAbove(last, late)
  return keepsRising && rise > Math.max(resolution, largestFall) ? rise : 0
}

/** True if both the lowest and the highest value have risen. */
function isAbove(later: readonly number[], earlier: readonly number[]): boolean {
  return Math.min(...later) > Math.min(...earlier) && Math.max(...later) > Math.max(...earlier)
}

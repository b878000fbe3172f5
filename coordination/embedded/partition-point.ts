/** Returns the first index in [`from`, `to`) for which `isBefore` is false, or else `to`. `isBefore` must be false from there on. */
export function partitionPoint(from: number, to: number, isBefore: (index: number) => boolean): number {
  let low = from
  let high = to
  while (low < high) {
    const middle = (low + high) >> 1
    if (isBefore(middle)) low = middle + 1
    else high = middle
  }
  return low
}

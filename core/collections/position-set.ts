/**
 * A set of message positions, stored as ranges. Positions are mostly added in ascending order and removed from the
 * front, so a set of millions usually consists of a single range.
 */
export class PositionSet {
  /** Alternating start (inclusive) and end (exclusive) of each range, ascending. No two ranges are adjacent. */
  #bounds: number[] = []
  #count = 0

  constructor(positions: Iterable<number> = []) {
    for (const position of positions) this.add(position)
  }

  get size(): number {
    return this.#count
  }

  /** The lowest position, or Infinity if the set is empty. */
  get first(): number {
    return this.#bounds[0] ?? Infinity
  }

  /** Returns the highest position below `end`, or -1 if there is none. */
  lastBelow(end: number): number {
    const at = this.#boundsUpTo(end - 1)
    if (at === 0) return -1
    return at % 2 === 1 ? end - 1 : (this.#bounds[at - 1] as number) - 1
  }

  /** Returns the lowest position at or above `start`, or Infinity if there is none. */
  firstFrom(start: number): number {
    const at = this.#boundsUpTo(start)
    return at % 2 === 1 ? start : (this.#bounds[at] ?? Infinity)
  }

  has(position: number): boolean {
    return this.#boundsUpTo(position) % 2 === 1
  }

  /** Returns false if the position was already present. */
  add(position: number): boolean {
    const bounds = this.#bounds
    const last = bounds.length - 1
    if (last < 0) {
      // `push` would reserve room for nine ranges, and most sets never have a second one.
      this.#bounds = [position, position + 1]
    } else if (position > (bounds[last] as number)) {
      bounds.push(position, position + 1)
    } else if (position === bounds[last]) {
      bounds[last] = position + 1
    } else {
      const at = this.#boundsUpTo(position)
      if (at % 2 === 1) return false
      // `position` is in a gap: below bounds[at], a range start, and at or above bounds[at - 1], a range end.
      const joinsBefore = at > 0 && bounds[at - 1] === position
      const joinsNext = bounds[at] === position + 1
      if (joinsBefore && joinsNext) bounds.splice(at - 1, 2)
      else if (joinsBefore) bounds[at - 1] = position + 1
      else if (joinsNext) bounds[at] = position
      else bounds.splice(at, 0, position, position + 1)
    }
    this.#count++
    return true
  }

  /** Returns false if the position was not present. */
  delete(position: number): boolean {
    const bounds = this.#bounds
    const at = this.#boundsUpTo(position)
    if (at % 2 === 0) return false
    const isFirst = bounds[at - 1] === position
    const isLast = bounds[at] === position + 1
    if (isFirst && isLast) bounds.splice(at - 1, 2)
    else if (isFirst) bounds[at - 1] = position + 1
    else if (isLast) bounds[at] = position
    else bounds.splice(at, 0, position, position + 1)
    this.#count--
    return true
  }

  *[Symbol.iterator](): Iterator<number> {
    const bounds = this.#bounds
    for (let at = 0; at < bounds.length; at += 2)
      for (let position = bounds[at] as number; position < (bounds[at + 1] as number); position++)
        yield position
  }

  /** Returns the number of bounds at or below `position`. The number is odd if `position` is inside a range. */
  #boundsUpTo(position: number): number {
    const bounds = this.#bounds
    let low = 0
    let high = bounds.length
    while (low < high) {
      const middle = (low + high) >> 1
      if ((bounds[middle] as number) <= position) low = middle + 1
      else high = middle
    }
    return low
  }
}

const WORD_BITS = 32

/**
 * A set of message positions, stored as a run-length encoded bitmap. Positions are mostly added in ascending order and removed from the
 * front, so a set of millions usually has three runs. If messages leave in any other order, a position takes half a byte at most, unless
 * the set is so sparse that most words are empty.
 */
export class PositionSet {
  /**
   * For each run, its first word's number and the bits that all its words have. A run ends where the next one begins. Adjacent runs have
   * different bits, the first has some, and the last has none.
   */
  #runs: number[] = []
  #count = 0

  constructor(positions: Iterable<number> = []) {
    for (const position of positions) this.add(position)
  }

  get size(): number {
    return this.#count
  }

  /** The lowest position, or Infinity if the set is empty. */
  get first(): number {
    return this.#count === 0 ? Infinity : lowest(this.#runs[0]!, this.#runs[1]!)
  }

  /** Returns the highest position below `end`, or -1 if there is none. */
  lastBelow(end: number): number {
    const runs = this.#runs
    const word = wordOf(end)
    let next = this.#runAfter(word)
    const below = this.#bitsBefore(next) & ~(-1 << end)
    if (below !== 0) return highest(word, below)
    next = this.#runAfter(word - 1)
    const previous = this.#bitsBefore(next)
    if (previous !== 0) return highest(word - 1, previous)
    return next === 0 ? -1 : highest(runs[next - 2]! - 1, runs[next - 3]!)
  }

  /** Returns the lowest position at or above `start`, or Infinity if there is none. */
  firstFrom(start: number): number {
    const runs = this.#runs
    const word = wordOf(start)
    let next = this.#runAfter(word)
    const above = this.#bitsBefore(next) & (-1 << start)
    if (above !== 0) return lowest(word, above)
    next = this.#runAfter(word + 1)
    const following = this.#bitsBefore(next)
    if (following !== 0) return lowest(word + 1, following)
    return next === runs.length ? Infinity : lowest(runs[next]!, runs[next + 1]!)
  }

  has(position: number): boolean {
    return (this.#bitsBefore(this.#runAfter(wordOf(position))) & (1 << position)) !== 0
  }

  /** Returns false if the position was already present. */
  add(position: number): boolean {
    const word = wordOf(position)
    const next = this.#runAfter(word)
    const bits = this.#bitsBefore(next)
    if ((bits & (1 << position)) !== 0) return false
    // Growing the array would reserve room for ten runs, and most sets never have a third one.
    if (this.#count++ === 0) this.#runs = [word, 1 << position, word + 1, 0]
    else this.#setWord(next, word, bits | (1 << position))
    return true
  }

  /** Returns false if the position was not present. */
  delete(position: number): boolean {
    const word = wordOf(position)
    const next = this.#runAfter(word)
    const bits = this.#bitsBefore(next)
    if ((bits & (1 << position)) === 0) return false
    if (--this.#count === 0) this.#runs.length = 0
    else this.#setWord(next, word, bits & ~(1 << position))
    return true
  }

  *[Symbol.iterator](): Iterator<number> {
    for (let position = this.first; position < Infinity; position = this.firstFrom(position + 1))
      yield position
  }

  /** Makes the word a run of its own, changes it, and joins it with equal neighbours. `next` is its `#runAfter`. */
  #setWord(next: number, word: number, bits: number): void {
    const runs = this.#runs
    const before = this.#bitsBefore(next)
    if (next === runs.length || runs[next] !== word + 1) runs.splice(next, 0, word + 1, before)
    let at = next - 2
    if (next === 0 || runs[at] !== word) runs.splice((at = next), 0, word, before)
    runs[at + 1] = bits
    if (runs[at + 3] === bits) runs.splice(at + 2, 2)
    if (this.#bitsBefore(at) === bits) runs.splice(at, 2)
  }

  /** Returns the bits of the run that precedes the one at this index. */
  #bitsBefore(index: number): number {
    return index === 0 ? 0 : this.#runs[index - 1]!
  }

  /** Returns the index in `#runs` of the first run that begins after the word. */
  #runAfter(word: number): number {
    const runs = this.#runs
    let low = 0
    let high = runs.length >> 1
    while (low < high) {
      const middle = (low + high) >> 1
      if (runs[2 * middle]! <= word) low = middle + 1
      else high = middle
    }
    return 2 * low
  }
}

/** A shift by a position selects its bit in this word, because shifts count modulo 32. */
function wordOf(position: number): number {
  return Math.floor(position / WORD_BITS)
}

function lowest(word: number, bits: number): number {
  return highest(word, bits & -bits)
}

function highest(word: number, bits: number): number {
  return word * WORD_BITS + WORD_BITS - 1 - Math.clz32(bits)
}

import { limits } from '../../../core/limits.ts'
import type { MessageId } from '../../../core/publication.ts'

/** The ascending numbers of each incarnation. */
type Generation = Map<number, number[]>

/**
 * The latest message ids, with which a partition detects duplicates: at least `limits.queueIdsMax`, and at most twice as many. An id takes
 * eight bytes, because after a restart every partition with a backlog has that many.
 */
export class RecentIds {
  #current: Generation = new Map()
  #currentCount = 0
  #previous: Generation | undefined

  has(id: MessageId): boolean {
    return includes(this.#current, id) || (this.#previous !== undefined && includes(this.#previous, id))
  }

  add({ incarnation, number }: MessageId): void {
    if (this.#currentCount === limits.queueIdsMax) {
      this.#previous = this.#current
      this.#current = new Map()
      this.#currentCount = 0
    }
    let numbers = this.#current.get(incarnation)
    if (numbers === undefined) this.#current.set(incarnation, (numbers = []))
    const index = indexFor(numbers, number)
    if (index === numbers.length) numbers.push(number)
    else numbers.splice(index, 0, number)
    this.#currentCount++
  }
}

function includes(generation: Generation, { incarnation, number }: MessageId): boolean {
  const numbers = generation.get(incarnation)
  return numbers?.[indexFor(numbers, number)] === number
}

/** Returns the index of the first number that is not lower. Ids mostly arrive in order, so that is usually the end. */
function indexFor(numbers: readonly number[], number: number): number {
  let low = 0
  let high = numbers.length
  if (high > 0 && numbers[high - 1]! < number) return high
  while (low < high) {
    const middle = (low + high) >> 1
    if (numbers[middle]! < number) low = middle + 1
    else high = middle
  }
  return low
}

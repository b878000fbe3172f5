/**
 * Remembers the ids of recently delivered publications, to drop duplicates that arrive by another path, such as a will
 * published by both its owner and the leader, or an outbox resent by a new incarnation of the ingress node.
 *
 * A node normally sends its own unreserved numbers in ascending order, so the last `seenNumbersMax` per incarnation are kept in a
 * sorted ring that is cheap to append to. Out-of-order, reserved and relayed numbers go into a set with the same bound.
 * Beyond the bounds, the oldest numbers and the least recently used incarnation (`seenIncarnationsMax`) are evicted.
 * QoS 2 ids are kept apart, because a publisher can retransmit them long after their incarnation has ended. The others can then go
 * (`release`).
 * Invariant: there are no false positives.
 */
import type { Incarnation } from '../../core/ids.ts'
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import { limits } from '../../core/limits.ts'
import { FIRST_WILL_NUMBER, type MessageId } from '../../core/publication.ts'

/** The successor of a crashed incarnation sends its unacknowledged messages again. */
const RECENTLY_ENDED_MIN = 4
const FIRST_CAPACITY = 16
const UINT32_MAX = 0xffff_ffff

export class SeenMessages {
  /** In least-recently-used order. */
  readonly #incarnations = new Map<Incarnation, SeenNumbers>()
  #lastIncarnation: Incarnation = 0
  #last: SeenNumbers | undefined

  get incarnationCount(): number {
    return this.#incarnations.size
  }

  has({ incarnation, number }: MessageId): boolean {
    return this.#incarnations.get(incarnation)?.has(number) === true
  }

  /**
   * True if a number at or above this id's was already added for its incarnation, not counting numbers reserved for wills. The id may
   * then be a duplicate, because the origin sends numbers in ascending order.
   */
  isOvertaken({ incarnation, number }: MessageId): boolean {
    const numbers = incarnation === this.#lastIncarnation ? this.#last : this.#incarnations.get(incarnation)
    return numbers !== undefined && number <= Math.max(numbers.highest, numbers.highestRelayed)
  }

  /**
   * Remembers an id. `isRelayed` is true if it may not have come directly from its origin, so that lower numbers may still arrive.
   * `isLasting` exempts it from `release`.
   */
  add({ incarnation, number }: MessageId, isRelayed = false, isLasting = true): void {
    if (this.#last === undefined || incarnation !== this.#lastIncarnation) this.#turnTo(incarnation)
    this.#last?.add(number, isRelayed, isLasting)
  }

  /** Drops the ids that are not lasting, except those of the `live` incarnations and of as many recent ones. Their highest numbers stay. */
  release(live: readonly Incarnation[]): void {
    const ended = [...this.#incarnations].filter(([incarnation]) => !live.includes(incarnation))
    for (const [, numbers] of ended.slice(0, -Math.max(live.length, RECENTLY_ENDED_MIN))) numbers.release()
  }

  /** Call after adding the stored ids. Only some ids are stored, but each direct one implies that the lower numbers had been delivered. */
  restored(): void {
    for (const numbers of this.#incarnations.values())
      numbers.restoredUpTo = numbers.storedUpTo = numbers.highest
  }

  /**
   * True if this id, or a higher one that came directly from the same incarnation, was delivered before this process started or before
   * `release`.
   */
  precedesRestored({ incarnation, number }: MessageId): boolean {
    return number <= (this.#incarnations.get(incarnation)?.restoredUpTo ?? 0)
  }

  /** Calls `store` with each id of `highest` that has risen since the last call. */
  storeHighest(store: (id: MessageId) => void): void {
    for (const [incarnation, numbers] of this.#incarnations) {
      if (numbers.highest === numbers.storedUpTo) continue
      numbers.storedUpTo = numbers.highest
      store({ incarnation, number: numbers.highest })
    }
  }

  /** Returns each incarnation's highest number that came directly from it, ignoring wills; most recently used incarnation first. */
  highest(): MessageId[] {
    return this.#idsBy(({ highest }) => highest)
  }

  /** Like `highest`, but including the numbers that came from a node other than their origin. */
  highestOfAll(): MessageId[] {
    return this.#idsBy(({ highest, highestRelayed }) => Math.max(highest, highestRelayed))
  }

  #idsBy(numberOf: (numbers: SeenNumbers) => number): MessageId[] {
    return Array.from(this.#incarnations, ([incarnation, seen]) => ({ incarnation, number: numberOf(seen) }))
      .filter(({ number }) => number > 0)
      .reverse()
  }

  /** Returns the ids that came from a node other than their origin and are above their incarnation's `highest` number, ignoring wills. */
  beyond(): MessageId[] {
    const ids: MessageId[] = []
    for (const [incarnation, numbers] of this.#incarnations)
      if (numbers.highestRelayed > numbers.highest)
        for (const number of numbers.relayedAbove(numbers.highest)) ids.push({ incarnation, number })
    return ids
  }

  #turnTo(incarnation: Incarnation): void {
    const numbers = this.#incarnations.get(incarnation) ?? new SeenNumbers()
    this.#incarnations.delete(incarnation)
    this.#incarnations.set(incarnation, numbers)
    if (this.#incarnations.size > limits.seenIncarnationsMax) {
      const [oldest] = this.#incarnations.keys()
      this.#incarnations.delete(oldest as Incarnation)
    }
    this.#last = numbers
    this.#lastIncarnation = incarnation
  }
}

class SeenNumbers {
  /** The values of `highest` at the calls of `SeenMessages.restored` (or `release`) and `SeenMessages.storeHighest`. */
  restoredUpTo = 0
  storedUpTo = 0
  highest = 0
  highestRelayed = 0
  #lasting: NumberSet | undefined
  #others: NumberSet | undefined

  relayedAbove(least: number): number[] {
    const numbers = [...(this.#others?.outOfOrder ?? []), ...(this.#lasting?.outOfOrder ?? [])]
    return numbers.filter(number => number > least && number < FIRST_WILL_NUMBER)
  }

  add(number: number, isRelayed: boolean, isLasting: boolean): void {
    const numbers = isLasting ? (this.#lasting ??= new NumberSet()) : (this.#others ??= new NumberSet())
    if (isRelayed && number < FIRST_WILL_NUMBER) this.highestRelayed = Math.max(number, this.highestRelayed)
    if (isRelayed || number <= this.highest || number >= FIRST_WILL_NUMBER) numbers.addOutOfOrder(number)
    else numbers.append((this.highest = number))
  }

  has(number: number): boolean {
    return this.#lasting?.has(number) === true || this.#others?.has(number) === true
  }

  release(): void {
    if (this.#others === undefined) return
    this.#others = undefined
    this.restoredUpTo = this.highest
  }
}

class NumberSet {
  outOfOrder: Set<number> | undefined
  /** A ring buffer, ascending from `#start`. It has four bytes per number while the numbers fit. */
  #ring: Uint32Array | Float64Array = new Uint32Array(FIRST_CAPACITY)
  #start = 0
  #count = 0

  /** `number` must be above all that were appended before. */
  append(number: number): void {
    if (number > UINT32_MAX && this.#ring instanceof Uint32Array) this.#ring = Float64Array.from(this.#ring)
    if (this.#count === this.#ring.length && this.#count < limits.seenNumbersMax) this.#grow()
    const capacity = this.#ring.length
    if (this.#count < capacity) {
      this.#ring[(this.#start + this.#count++) % capacity] = number
    } else {
      this.#ring[this.#start] = number
      this.#start = (this.#start + 1) % capacity
    }
  }

  has(number: number): boolean {
    if (this.outOfOrder?.has(number) === true) return true
    const capacity = this.#ring.length
    let low = 0
    let high = this.#count - 1
    while (low <= high) {
      const middle = (low + high) >> 1
      const found = this.#ring[(this.#start + middle) % capacity] as number
      if (found === number) return true
      if (found < number) low = middle + 1
      else high = middle - 1
    }
    return false
  }

  addOutOfOrder(number: number): void {
    const numbers = (this.outOfOrder ??= new Set())
    numbers.add(number)
    evictOldest(numbers, limits.seenNumbersMax)
  }

  #grow(): void {
    const capacity = Math.min(limits.seenNumbersMax, this.#ring.length * 2)
    const grown = this.#ring instanceof Float64Array ? new Float64Array(capacity) : new Uint32Array(capacity)
    for (let i = 0; i < this.#count; i++)
      grown[i] = this.#ring[(this.#start + i) % this.#ring.length] as number
    this.#ring = grown
    this.#start = 0
  }
}

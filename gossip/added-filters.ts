import { shapeOfSummary } from '../core/filter-shape.ts'
import type { TopicHasher } from '../core/interest-hash.ts'
import type { AddedInterest } from '../core/ports/remote-node-interest.ts'
import { applyExactChanges } from './wire/delta-codec.ts'

/** Beyond this many unconfirmed additions, they are no longer listed. */
const LISTED_MAX = 10_000

/** Implements `AddedInterest` for one peer. Additions are numbered, because a postponed confirmation covers only the earlier ones. */
export class AddedFilters implements AddedInterest {
  readonly hashes: number[] = []
  /** The number of the latest addition. */
  count = 0
  readonly #hasher: TopicHasher
  /** The number of summaries per shape. There are two while a cover is being widened. */
  readonly #summaries = new Map<string, number>()
  #lastUnlisted = 0
  #lastConfirmed = 0

  constructor(hasher: TopicHasher) {
    this.#hasher = hasher
  }

  get isListed(): boolean {
    return this.#lastUnlisted <= this.#lastConfirmed
  }

  get shapes(): Iterable<string> {
    return this.#summaries.keys()
  }

  hashOf(filter: string): number {
    this.#hasher.hash(filter)
    return this.#hasher.low
  }

  /** Takes the encoded changes of a delta's hashed filters. */
  addHashed(changes: Uint8Array): void {
    const before = this.hashes.length
    applyExactChanges(changes, { addExact: low => this.hashes.push(low), removeExact() {} })
    this.count += this.hashes.length - before
    if (this.hashes.length > LISTED_MAX) this.addUnlisted()
  }

  /** Records an addition that may match any topic. It replaces the listed ones, because its confirmation covers them. */
  addUnlisted(): void {
    this.#lastUnlisted = ++this.count
    this.hashes.length = 0
  }

  /** `difference` is 1 for a new pattern, -1 for a removed one, and 0 for a changed member count. */
  changePattern(group: string, difference: number): void {
    if (difference > 0) this.addUnlisted()
    const shape = shapeOfSummary(group)
    if (shape === undefined) return
    const count = (this.#summaries.get(shape) ?? 0) + difference
    if (count > 0) this.#summaries.set(shape, count)
    else this.#summaries.delete(shape)
  }

  clearPatterns(): void {
    this.#summaries.clear()
  }

  /** Forgets the additions up to `count`. */
  confirmed(count: number): void {
    this.#lastConfirmed = Math.max(this.#lastConfirmed, count)
    this.hashes.splice(0, this.hashes.length - (this.count - count))
  }
}

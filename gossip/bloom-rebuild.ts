import type { TopicHasher } from '../core/interest-hash.ts'
import { CountingBloom } from './counting-bloom.ts'

/** Approximate number of topic filters added per event loop turn, so that building a Bloom filter does not block the loop for long. */
export const FILTERS_PER_TURN = 5_000

interface Change {
  readonly low: number
  readonly high: number
  readonly isAdd: boolean
}

/**
 * Builds a Bloom filter of another size while the current one stays in use.
 *
 * It adds a snapshot of the topic filters in slices, then replays the changes made since the snapshot, in order.
 */
export class BloomRebuild {
  readonly bloom: CountingBloom
  /** Number of topic filters in `bloom`. */
  count = 0
  readonly #hasher: TopicHasher
  readonly #filters: Iterator<string>
  readonly #skipped: ReadonlySet<string>
  readonly #changes: Change[] = []

  /** `skipped` holds the snapshot's topic filters that are announced verbatim and so stay out of the Bloom filter. */
  constructor(bits: number, snapshot: Iterable<string>, skipped: ReadonlySet<string>, hasher: TopicHasher) {
    this.bloom = new CountingBloom(bits)
    this.#filters = snapshot[Symbol.iterator]()
    this.#skipped = skipped
    this.#hasher = hasher
  }

  /** Records a change made after the snapshot. */
  changed(low: number, high: number, isAdd: boolean): void {
    this.#changes.push({ low, high, isAdd })
  }

  /** Adds up to `FILTERS_PER_TURN` topic filters of the snapshot. At its end, replays the recorded changes and returns true. */
  step(): boolean {
    for (let i = 0; i < FILTERS_PER_TURN; i++) {
      const next = this.#filters.next()
      if (next.done === true) {
        this.#replayChanges()
        return true
      }
      if (this.#skipped.has(next.value)) continue
      this.#hasher.hash(next.value)
      this.bloom.add(this.#hasher.low, this.#hasher.high)
      this.count++
    }
    return false
  }

  #replayChanges(): void {
    for (const { low, high, isAdd } of this.#changes) {
      if (isAdd) this.bloom.add(low, high)
      else this.bloom.remove(low, high)
      this.count += isAdd ? 1 : -1
    }
  }
}

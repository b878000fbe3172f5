import { TopicHasher } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'

/** Number of sets in `#seen`, each with two hashes. It is twice the cache's entry limit, so that few topics evict each other. */
const SEEN_PAIRS = 2 * limits.topicCacheEntriesMax

/**
 * Caches match results by topic. It is bounded by entry count, total result size and topic length, and is cleared when
 * full. A result is cached only if its topic was seen recently, because caching a one-off topic costs more than
 * matching it.
 */
export class MatchCache<T> {
  readonly #answers = new Map<string, readonly T[]>()
  #heldItems = 0
  readonly #hasher = new TopicHasher('')
  /** Hashes of recently seen topics, in two-way sets with the newer one first. */
  readonly #seen = new Int32Array(2 * SEEN_PAIRS)

  get(topic: string): readonly T[] | undefined {
    return this.#answers.get(topic)
  }

  set(topic: string, answer: readonly T[]): void {
    if (topic.length > limits.cachedTopicLengthMax || !this.#isSeen(topic)) return
    if (this.#answers.size >= limits.topicCacheEntriesMax || this.#heldItems >= limits.topicCacheItemsMax)
      this.clear()
    this.#answers.set(topic, answer)
    this.#heldItems += answer.length
  }

  /** Invalidates one topic, after an exact filter changed. */
  delete(topic: string): void {
    const answer = this.#answers.size === 0 ? undefined : this.#answers.get(topic)
    if (answer === undefined) return
    this.#answers.delete(topic)
    this.#heldItems -= answer.length
  }

  /** Invalidates everything, for example after a wildcard filter changed. */
  clear(): void {
    if (this.#answers.size === 0) return
    this.#answers.clear()
    this.#heldItems = 0
  }

  /** Returns true if the topic was seen recently, and records it otherwise. */
  #isSeen(topic: string): boolean {
    const hasher = this.#hasher
    hasher.hash(topic)
    const { low, high } = hasher
    const seen = this.#seen
    const at = 2 * ((low >>> 0) % SEEN_PAIRS)
    if (seen[at] === high || seen[at + 1] === high) return true
    seen[at + 1] = seen[at] as number
    seen[at] = high
    return false
  }
}

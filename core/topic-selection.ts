import { limits } from './limits.ts'
import { levelsMatch } from './topic.ts'

/** Matches topics against a few valid filters, and caches the results. */
export class TopicSelection {
  readonly #filters: readonly (readonly string[])[]
  readonly #cache = new Map<string, boolean>()

  constructor(filters: readonly string[]) {
    this.#filters = filters.map(filter => filter.split('/'))
  }

  has(topic: string): boolean {
    let isMatch = this.#cache.get(topic)
    if (isMatch !== undefined) return isMatch
    const levels = topic.split('/')
    isMatch = this.#filters.some(filter => levelsMatch(filter, levels))
    if (this.#cache.size >= limits.topicCacheEntriesMax) this.#cache.clear()
    if (topic.length <= limits.cachedTopicLengthMax) this.#cache.set(topic, isMatch)
    return isMatch
  }
}

import { TopicTrie } from '../../../routing/index/topic-trie.ts'

const NONE: readonly number[] = []

/**
 * Finds the filter lists that match a topic. There is no cache by topic: a fleet has more topics than one could hold, and a topic that
 * matches nothing leaves the trie after a level or two.
 */
export class FilterIndex {
  // The hash seed need not be secret, because only operators choose these filters.
  readonly #trie = new TopicTrie<number[]>(0)
  readonly #found: number[][] = []

  constructor(filterLists: readonly (readonly string[])[]) {
    for (const [index, filters] of filterLists.entries())
      for (const filter of filters) this.#trie.set(filter, [...(this.#trie.get(filter) ?? NONE), index])
  }

  /** Returns the lowest index from `start` on whose list matches the topic, or -1. */
  next(topic: string, start: number): number {
    let lowest = -1
    this.#trie.match(topic, this.#found)
    for (let indexes = this.#found.pop(); indexes !== undefined; indexes = this.#found.pop())
      for (const index of indexes) if (index >= start && (lowest === -1 || index < lowest)) lowest = index
    return lowest
  }
}

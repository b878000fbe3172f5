import { hasWildcard } from '../../core/topic.ts'
import { TopicTrie } from './topic-trie.ts'

/** Maps topic filters to values: exact filters in a map, wildcard filters in a trie. */
export class FilterTable<V extends object> {
  readonly #exact = new Map<string, V>()
  readonly #wildcards: TopicTrie<V>
  /** The contents of the trie, so that only a match has to walk it. */
  readonly #wildcardFilters = new Map<string, V>()

  /** `secret` is 32 random bits that seed the trie's hash, so that clients cannot choose colliding filters. */
  constructor(secret: number) {
    this.#wildcards = new TopicTrie(secret)
  }

  get size(): number {
    return this.#exact.size + this.#wildcardFilters.size
  }

  /** Returns a snapshot of all filters. */
  filters(): readonly string[] {
    return [...this.#exact.keys(), ...this.#wildcardFilters.keys()]
  }

  get wildcardFilters(): ReadonlyMap<string, V> {
    return this.#wildcardFilters
  }

  get(filter: string): V | undefined {
    if (this.size === 0) return undefined
    return (hasWildcard(filter) ? this.#wildcardFilters : this.#exact).get(filter)
  }

  set(filter: string, value: V): void {
    if (hasWildcard(filter)) {
      this.#wildcards.set(filter, value)
      this.#wildcardFilters.set(filter, value)
    } else {
      this.#exact.set(filter, value)
    }
  }

  delete(filter: string): void {
    if (hasWildcard(filter)) {
      this.#wildcards.delete(filter)
      this.#wildcardFilters.delete(filter)
    } else {
      this.#exact.delete(filter)
    }
  }

  /** Appends the values of all filters that match the topic. Returns false if it stopped after `visitsMax` trie nodes. */
  match(topic: string, into: V[], visitsMax = Infinity): boolean {
    const exact = this.#exact.get(topic)
    if (exact !== undefined) into.push(exact)
    return this.#wildcards.match(topic, into, visitsMax)
  }
}

/** The filters that readers have recently read for unconfirmed subscriptions, which their announced interest may lack (PROTOCOL 10.11). */
import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import { TopicTrie } from '../../index/topic-trie.ts'

/** Holds ten seconds of a reconnect storm in which no subscription is confirmed, on a machine with 500,000 clients. */
const BYTES_MAX = 64 * 1024 * 1024
/** Estimated memory per level of a filter. */
const LEVEL_BYTES = 128
const NO_READERS: readonly NodeId[] = []

/** By reader, the monotonic time until which it gets the filter's changes. */
type Readers = Map<NodeId, number>

export class UnconfirmedFilters {
  readonly #clock: Clock
  readonly #bytesMax: number
  readonly #trie: TopicTrie<Readers>
  /** When each filter expires for its last reader, in that order. */
  readonly #expiries = new Map<string, number>()
  #byteCount = 0

  constructor(clock: Clock, secret: number, bytesMax = BYTES_MAX) {
    this.#bytesMax = bytesMax
    this.#clock = clock
    this.#trie = new TopicTrie(secret)
  }

  /** Returns false if there is no space for the filter. */
  add(filter: string, reader: NodeId): boolean {
    let readers = this.#trie.get(filter)
    if (readers === undefined) {
      if (this.#byteCount >= this.#bytesMax) return false
      this.#byteCount += bytesOf(filter)
      this.#trie.set(filter, (readers = new Map<NodeId, number>()))
    }
    const untilMs = this.#clock.now() + limits.retainedUnconfirmedMs
    readers.set(reader, untilMs)
    this.#expiries.delete(filter)
    this.#expiries.set(filter, untilMs)
    return true
  }

  /** Returns the readers with a matching filter, or undefined if the search exceeds `limits.wildcardVisitsMax`. */
  readersOf(topic: string): readonly NodeId[] | undefined {
    if (this.#trie.size === 0) return NO_READERS
    const matched: Readers[] = []
    if (!this.#trie.match(topic, matched, limits.wildcardVisitsMax)) return undefined
    const nowMs = this.#clock.now()
    const found: NodeId[] = []
    for (const readers of matched)
      for (const [reader, untilMs] of readers) if (nowMs < untilMs) found.push(reader)
    return found
  }

  evict(): void {
    const nowMs = this.#clock.now()
    for (const [filter, untilMs] of this.#expiries) {
      if (nowMs < untilMs) return
      this.#expiries.delete(filter)
      this.#trie.delete(filter)
      this.#byteCount -= bytesOf(filter)
    }
  }
}

function bytesOf(filter: string): number {
  return filter.length + LEVEL_BYTES * filter.split('/').length
}

import { filterOfShape } from '../../core/filter-shape.ts'
import type { AddedInterest } from '../../core/ports/remote-node-interest.ts'

/** Stands for the exact filters among the shapes. */
const EXACT = ''

/**
 * A batch's topics, and the hashes of the filters that match them. Each topic is hashed at most once per shape, so a check costs one lookup
 * per added filter, whatever the size of the batch.
 */
export class TopicHashes {
  readonly #topics: string[] = []
  readonly #hashes = new Set<number>()
  /** By shape, the number of topics that have been hashed. */
  readonly #hashedCounts = new Map<string, number>()

  add(topic: string): void {
    this.#topics.push(topic)
  }

  /** True if one of the listed filters matches a topic, and rarely after a hash collision. */
  matches(added: AddedInterest): boolean {
    if (added.hashes.length === 0 || this.#topics.length === 0) return false
    this.#hashNewTopics(EXACT, added)
    for (const shape of added.shapes) this.#hashNewTopics(shape, added)
    return added.hashes.some(hash => this.#hashes.has(hash))
  }

  #hashNewTopics(shape: string, added: AddedInterest): void {
    const topics = this.#topics
    for (let index = this.#hashedCounts.get(shape) ?? 0; index < topics.length; index++) {
      const topic = topics[index] as string
      const filter = shape === EXACT ? topic : filterOfShape(shape, topic)
      if (filter !== undefined) this.#hashes.add(added.hashOf(filter))
    }
    this.#hashedCounts.set(shape, topics.length)
  }
}

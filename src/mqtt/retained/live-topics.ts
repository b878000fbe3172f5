import { topicMatches } from '../../../core/topic.ts'

/** Total length of the recorded topics. Beyond it every topic counts as received, which bounds both memory and the cost per message. */
const LENGTH_MAX = 4096

/** The topics on which a connection has received a message without RETAIN. A late retained message must not follow it (PROTOCOL 10.5). */
export class LiveTopics {
  /** Shared by the connections whose live messages were not recorded. */
  static readonly unknown = new LiveTopics(LENGTH_MAX)
  #topics: Set<string> | undefined
  #length: number
  #last = ''

  constructor(length = 0) {
    this.#length = length
  }

  add(topic: string): void {
    if (this.#length >= LENGTH_MAX || topic === this.#last) return
    this.#last = topic
    if (this.has(topic)) return
    ;(this.#topics ??= new Set()).add(topic)
    this.#length += topic.length
    if (this.#length >= LENGTH_MAX) this.#topics = undefined
  }

  /** True if the connection may have received a message on this topic. */
  has(topic: string): boolean {
    return this.#length >= LENGTH_MAX || this.#topics?.has(topic) === true
  }

  /** Call for a new subscription, which gets its retained messages whatever the connection received before. */
  forget(filter: string): void {
    this.#last = ''
    for (const topic of this.#topics ?? []) {
      if (!topicMatches(filter, topic)) continue
      this.#topics?.delete(topic)
      this.#length -= topic.length
    }
  }
}

/**
 * Decides when a `refused` message is rejected: after `REFUSALS_MIN` refusals, if the destination has accepted another message since the
 * first. Its topic then counts as denied, and later refusals on that topic are final at once, so a large backlog on it drains at full
 * speed.
 */
import type { Entry } from './held-messages.ts'

const REFUSALS_MIN = 3
const TOPICS_MAX = 10_000

export class Refusals {
  /** `acceptedBefore` is `#acceptedCount` at the message's first refusal. */
  #refused = new WeakMap<Entry, { count: number; readonly acceptedBefore: number }>()
  /** The topics with refusals. `acceptedAt` is `#acceptedCount` at the topic's last acceptance. */
  readonly #topics = new Map<string, { acceptedAt: number; isDenied: boolean }>()
  #acceptedCount = 0
  /** True if another message was refused since the last acceptance: the destination may now be refusing everything. */
  #isInDoubt = false

  accepted(entry: Entry): void {
    if (this.#topics.size === 0) return
    this.#acceptedCount++
    this.#isInDoubt = false
    const topic = this.#topics.get(entry.delivery.publication.topic)
    if (topic !== undefined) Object.assign(topic, { acceptedAt: this.#acceptedCount, isDenied: false })
    // The destination has changed its answer, so its earlier refusals prove nothing.
    if (this.#refused.has(entry)) this.#refused = new WeakMap()
  }

  /** Records a refusal, and returns true if it is final. */
  isFinal(entry: Entry): boolean {
    const name = entry.delivery.publication.topic
    let topic = this.#topics.get(name)
    if (topic === undefined) {
      if (this.#topics.size >= TOPICS_MAX) this.#topics.clear()
      this.#topics.set(name, (topic = { acceptedAt: 0, isDenied: false }))
    }
    if (topic.isDenied && !this.#isInDoubt) return true
    const refused = this.#refused.get(entry)
    if (refused === undefined) {
      this.#refused.set(entry, { count: 1, acceptedBefore: this.#acceptedCount })
      this.#isInDoubt = true
      return false
    }
    if (++refused.count < REFUSALS_MIN || refused.acceptedBefore === this.#acceptedCount) return false
    // If the topic had an acceptance meanwhile, the refusal is caused by the message's content.
    topic.isDenied = topic.acceptedAt <= refused.acceptedBefore
    return true
  }
}

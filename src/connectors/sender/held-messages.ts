import type { Delivery } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'

/** A message that a sender has taken from its queue and not yet settled. */
export interface Entry {
  readonly delivery: Delivery
  /** Rises in queue order. */
  readonly sequence: number
  readonly bytes: number
  /** Size limit of a batch that contains this message. It is lowered when a batch fails, to find the message at fault. */
  batchMax: number
  /** True once the message has been `refused` or `unavailable`. */
  wasHeld: boolean
}

/** Messages that wait because an earlier message of their group has failed, while other groups are sent. Each group is in queue order. */
export class HeldMessages {
  readonly #groupOf: (publication: Publication) => string
  readonly #groups = new Map<string, Entry[]>()
  count = 0
  bytes = 0

  constructor(groupOf: (publication: Publication) => string) {
    this.#groupOf = groupOf
  }

  /** Makes `capture` take the messages of this group, until it is released. */
  block(group: string): void {
    if (!this.#groups.has(group)) this.#groups.set(group, [])
  }

  /** Holds a message and blocks its group. */
  hold(entry: Entry): void {
    this.block(this.#groupOf(entry.delivery.publication))
    this.capture(entry)
  }

  /** Holds the message if its group is blocked, and returns true then. */
  capture(entry: Entry): boolean {
    if (this.#groups.size === 0) return false
    const entries = this.#groups.get(this.#groupOf(entry.delivery.publication))
    if (entries === undefined) return false
    entries.splice(entries.findLastIndex(({ sequence }) => sequence < entry.sequence) + 1, 0, entry)
    this.#account([entry], 1)
    return true
  }

  /** Removes the oldest message of a group, which stays blocked. */
  takeFirst(group: string): Entry | undefined {
    const entry = this.#groups.get(group)?.shift()
    if (entry !== undefined) this.#account([entry], -1)
    return entry
  }

  /** Unblocks a group and returns its messages. */
  release(group: string): Entry[] {
    const entries = this.#groups.get(group) ?? []
    this.#groups.delete(group)
    this.#account(entries, -1)
    return entries
  }

  releaseAll(): Entry[] {
    return [...this.#groups.keys()].flatMap(group => this.release(group))
  }

  /** Removes the messages for which `discards` returns true. */
  prune(discards: (entry: Entry) => boolean): void {
    for (const [group, entries] of this.#groups) {
      const kept = entries.filter(entry => !discards(entry))
      if (kept.length === entries.length) continue
      this.#account(entries, -1)
      this.#account(kept, 1)
      this.#groups.set(group, kept)
    }
  }

  #account(entries: readonly Entry[], sign: 1 | -1): void {
    this.count += sign * entries.length
    for (const { bytes } of entries) this.bytes += sign * bytes
  }
}

import { forgetOldest } from '../../core/forget-oldest.ts'
import { limits } from '../../core/limits.ts'
import type { MessageId } from '../../core/publication.ts'

/** Ids of messages that a queue has, or has had lately; the oldest are forgotten. */
export class HadIds {
  readonly #keys = new Set<string>()

  has(id: MessageId): boolean {
    return this.#keys.size > 0 && this.#keys.has(keyOf(id))
  }

  add(id: MessageId): void {
    this.#keys.add(keyOf(id))
    forgetOldest(this.#keys, limits.queueIdsMax)
  }
}

function keyOf({ incarnation, number }: MessageId): string {
  return `${incarnation}/${number}`
}

import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { limits } from '../../../core/limits.ts'
import type { MessageId } from '../../../core/publication.ts'

/** A bounded set of message ids, with which a queue detects duplicates. The oldest are evicted. */
export class RecentIds {
  readonly #keys = new Set<string>()

  has(id: MessageId): boolean {
    return this.#keys.size > 0 && this.#keys.has(keyOf(id))
  }

  add(id: MessageId): void {
    this.#keys.add(keyOf(id))
    evictOldest(this.#keys, limits.queueIdsMax)
  }
}

function keyOf({ incarnation, number }: MessageId): string {
  return `${incarnation}/${number}`
}

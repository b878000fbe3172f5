/**
 * Deduplication watermarks of a migrated session: per incarnation, the message number up to which it has received
 * everything, except for its `IngressGaps`.
 *
 * Messages of one incarnation normally reach a node in order, so the old owner's highest number is sufficient. Wills
 * and shared subscriptions are unordered, so watermarks skip them. Invariant: watermarks only rise; beyond `limits.watermarksMax`
 * incarnations, the least recently raised are dropped.
 */
import type { Incarnation } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import { FIRST_WILL_NUMBER, type MessageId } from '../../../core/publication.ts'

export class DedupWatermarks {
  /** The watermark of each incarnation, least recently raised first. */
  readonly #numbers = new Map<Incarnation, number>()

  /** Individual ids above the watermarks; the oldest are dropped first. */
  #beyond: readonly MessageId[]

  constructor(watermarks: readonly MessageId[] = [], beyond: readonly MessageId[] = []) {
    this.#beyond = beyond
    this.raise(watermarks)
  }

  get isFull(): boolean {
    return this.#numbers.size >= limits.watermarksMax
  }

  /** Records individual messages as received. */
  add(ids: readonly MessageId[]): void {
    const added = ids.filter(id => !this.covers(id))
    if (added.length > 0) this.#beyond = [...this.beyond(), ...added].slice(-limits.idsAboveWatermarksMax)
  }

  /** Advances to `watermarks`, which must list the most recently active incarnation first. */
  raise(watermarks: readonly MessageId[]): void {
    for (const { incarnation, number } of watermarks.toReversed()) {
      if (number >= FIRST_WILL_NUMBER) continue
      const highest = Math.max(number, this.upTo(incarnation))
      this.#numbers.delete(incarnation)
      this.#numbers.set(incarnation, highest)
    }
    for (const oldest of this.#numbers.keys()) {
      if (this.#numbers.size <= limits.watermarksMax) break
      this.#numbers.delete(oldest)
    }
  }

  /** True if the id is at or below its incarnation's watermark, or was recorded individually. */
  covers({ incarnation, number }: MessageId): boolean {
    if (number <= this.upTo(incarnation)) return true
    return this.#beyond.some(id => id.number === number && id.incarnation === incarnation)
  }

  /** Returns the individual ids that are still above their watermark. */
  beyond(): readonly MessageId[] {
    return this.#beyond.filter(({ incarnation, number }) => number > this.upTo(incarnation))
  }

  /** Returns the incarnation's watermark, or 0 if it has none. */
  upTo(incarnation: Incarnation): number {
    return this.#numbers.get(incarnation) ?? 0
  }

  /** Returns the watermarks, most recently raised first. */
  list(): readonly MessageId[] {
    return Array.from(this.#numbers, ([incarnation, number]) => ({ incarnation, number })).reverse()
  }
}

/**
 * Ranges of messages that a migrated session may have missed: the new owner received them before the session arrived,
 * and the old owner had not received them when the session left.
 *
 * The missed messages normally arrive with the migration tail (`shrink`). If their node died before forwarding them to the old owner,
 * they arrive when the publisher retransmits. A message that is queued for a non-shared subscription is removed from its gap (`fill`).
 * Once no tail is awaited, only incarnations that have ended keep gaps (`close`). Beyond `limits.gapsMax` gaps, those of the oldest
 * incarnations are dropped.
 */
import type { Incarnation, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { IngressGap } from '../../../core/ports/storage/watermark-archive.ts'
import type { MessageId } from '../../../core/publication.ts'

export class IngressGaps {
  #gaps: readonly IngressGap[]

  constructor(gaps: readonly IngressGap[] = []) {
    this.#gaps = gaps
  }

  get isFull(): boolean {
    return this.#gaps.length >= limits.gapsMax
  }

  get isEmpty(): boolean {
    return this.#gaps.length === 0
  }

  /**
   * Opens a gap for each incarnation whose watermark on this node (`received`) is above the watermark that the session
   * brought from node `from` (`seen`).
   */
  open(from: NodeId, seen: readonly MessageId[], received: readonly MessageId[]): void {
    const watermarks = new Map(seen.map(({ incarnation, number }) => [incarnation, number]))
    const opened = received.map(({ incarnation, number }) => {
      return { from, incarnation, above: watermarks.get(incarnation) ?? 0, upTo: number }
    })
    this.#keep([...this.#gaps, ...opened])
  }

  add(other: IngressGaps): void {
    this.#keep([...this.#gaps, ...other.#gaps])
  }

  /** Narrows the gaps once previous owner `from` has forwarded everything; `watermarks` are its final ones. */
  shrink(from: NodeId, watermarks: readonly MessageId[]): void {
    const numbers = new Map(watermarks.map(({ incarnation, number }) => [incarnation, number]))
    this.#keep(
      this.#gaps.map(gap =>
        gap.from === from ? { ...gap, above: Math.max(gap.above, numbers.get(gap.incarnation) ?? 0) } : gap,
      ),
    )
  }

  /** Narrows the gaps of previous owner `from` to the ranges that are also in `other`. */
  intersect(from: NodeId, other: IngressGaps | undefined): void {
    const kept = this.#gaps.filter(gap => gap.from !== from)
    for (const gap of this.#gaps.filter(gap => gap.from === from))
      for (const { incarnation, above, upTo } of other?.list() ?? [])
        if (incarnation === gap.incarnation)
          kept.push({ ...gap, above: Math.max(gap.above, above), upTo: Math.min(gap.upTo, upTo) })
    this.#keep(kept)
  }

  /** Removes the gaps of the `flushed` incarnations, which have sent everything. */
  close(flushed: ReadonlySet<Incarnation>): void {
    this.#gaps = this.#gaps.filter(({ incarnation }) => !flushed.has(incarnation))
  }

  /** Joins adjacent gaps, whichever owner they are from. Call after the last tail. */
  join(): void {
    const joined: IngressGap[] = []
    for (const gap of this.#gaps.toSorted((a, b) => a.incarnation - b.incarnation || a.above - b.above)) {
      const last = joined.at(-1)
      if (last?.incarnation !== gap.incarnation || last.upTo < gap.above) joined.push(gap)
      else joined[joined.length - 1] = { ...last, upTo: Math.max(last.upTo, gap.upTo) }
    }
    this.#gaps = joined
  }

  /** True if the session may have missed the message. */
  has(id: MessageId): boolean {
    return this.#gaps.some(gap => includes(gap, id))
  }

  /** Returns the previous owners in whose gaps the message is. */
  ownersMissing(id: MessageId): NodeId[] {
    return this.#gaps.filter(gap => includes(gap, id)).map(({ from }) => from)
  }

  /** Records that the session has received the message. */
  fill(id: MessageId): void {
    if (!this.has(id)) return
    const split = (gap: IngressGap): IngressGap[] => [
      { ...gap, upTo: id.number - 1 },
      { ...gap, above: id.number },
    ]
    this.#keep(this.#gaps.flatMap(gap => (includes(gap, id) ? split(gap) : [gap])))
  }

  list(): readonly IngressGap[] {
    return this.#gaps
  }

  #keep(gaps: readonly IngressGap[]): void {
    const open = gaps.filter(({ above, upTo }) => above < upTo)
    if (open.length > limits.gapsMax) open.sort((a, b) => a.incarnation - b.incarnation)
    this.#gaps = open.slice(-limits.gapsMax)
  }
}

function includes(gap: IngressGap, { incarnation, number }: MessageId): boolean {
  return gap.incarnation === incarnation && gap.above < number && number <= gap.upTo
}

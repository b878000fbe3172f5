import { limits } from '../../core/limits.ts'
import type { QueuedId, QueuedRecord } from '../../core/ports/storage/session-journal.ts'
import { SegmentHeads } from '../../core/segment-heads.ts'

const HEADS_MAX = limits.tailIdsMax / 4

/** Collects, from the unloaded part of a queue, the ids of the messages that a pending migration tail may bring again. */
export class TailOverlap {
  readonly #segments = new SegmentHeads()
  readonly #heads: QueuedId[] = []
  /** While a node is down, a tail repeats every message, shortly after its direct copy. */
  readonly #latest: QueuedId[] = []

  /** Call with each message, in order of position. */
  add({ position, target, publication: { id } }: QueuedRecord): void {
    const queued = { position, target, publication: { id } }
    if (this.#segments.includes(position)) keepLatest(this.#heads, queued, HEADS_MAX)
    else keepLatest(this.#latest, queued, limits.segmentIdsMax)
  }

  list(): QueuedId[] {
    return [...this.#heads, ...this.#latest]
  }
}

/** Appends to a list that keeps at least its last `count` entries, and fewer than twice as many. */
function keepLatest(list: QueuedId[], queued: QueuedId, count: number): void {
  if (list.push(queued) >= 2 * count) list.splice(0, count)
}

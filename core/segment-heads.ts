import { limits } from './limits.ts'

/** Far more than the positions that are skipped for other reasons, and far less than a migration's gap (tail-marks.ts). */
const JUMP_MIN = 2 ** 22

/**
 * Picks the messages of a long queue that may also arrive by another path, so that the others need no deduplication state.
 *
 * Each migration leaves gaps in a queue's positions, which divide it into segments. A message reaches two owners only while the routes
 * change, so both copies lie at the head of a segment.
 */
export class SegmentHeads {
  #previous = -Infinity
  #left = 0

  /** Call with each position, in ascending order. */
  includes(position: number): boolean {
    if (position - this.#previous >= JUMP_MIN) this.#left = limits.segmentIdsMax
    this.#previous = position
    return this.#left-- > 0
  }
}

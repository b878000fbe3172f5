/**
 * Assigns enqueue times to the messages of one partition. Times are in µs since 1970 and double as stream offsets.
 *
 * Invariant: times never decrease in queue order, even if the wall clock is set back, so a reader can seek by binary search.
 */
import type { Clock } from '../../../core/ports/clock.ts'
import type { QueuedRecord, QueuePositionSample } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import { metadataOf, withMetadata } from './message-metadata.ts'

/** `watermark` subtracts this from the clock, in case the partition migrates to a node whose clock is behind. */
const CLOCK_SKEW_US = 250_000

export class EnqueueTimes {
  readonly #clock: Pick<Clock, 'wallNow'>
  /** The highest time assigned, restored or reported as a watermark. */
  #lastUs = 0
  #lastPlaced = { position: -1, enqueuedUs: 0 }
  /** Time and position samples from older releases. They give lower bounds for missing enqueue times. */
  samples: readonly QueuePositionSample[] = []

  constructor(clock: Pick<Clock, 'wallNow'>) {
    this.#clock = clock
  }

  get nowUs(): number {
    return Math.floor(this.#clock.wallNow()) * 1000
  }

  /** Returns the time for a message appended now. */
  next(): number {
    return (this.#lastUs = Math.max(this.#lastUs + 1, this.nowUs))
  }

  /** Called with the last stored message after a restart or migration. */
  restore(last: Publication): void {
    this.#lastUs = Math.max(this.#lastUs, metadataOf(last).enqueuedUs)
  }

  /** Returns a time that every message appended from now on will exceed. */
  watermark(): number {
    return (this.#lastUs = Math.max(this.#lastUs, this.nowUs - CLOCK_SKEW_US))
  }

  isFuture(timeUs: number): boolean {
    return timeUs > Math.max(this.#lastUs, this.nowUs)
  }

  /**
   * Returns the record of a message from a migration tail, with its enqueue time adjusted if necessary to keep times in
   * queue order. `successor` is the next message that waits in memory, if any. `isLast`: no later one waits on disk either.
   */
  place(
    record: QueuedRecord,
    successor: Publication | undefined,
    isLast = successor === undefined,
  ): QueuedRecord {
    const { position, publication } = record
    const originalUs = metadataOf(publication).enqueuedUs
    if (originalUs === 0) return record
    const minUs = position > this.#lastPlaced.position ? this.#lastPlaced.enqueuedUs : 0
    const maxUs = (successor && metadataOf(successor).enqueuedUs) || Infinity
    const enqueuedUs = isLast
      ? (this.#lastUs = Math.max(originalUs, this.#lastUs))
      : Math.min(Math.max(originalUs, minUs), maxUs)
    this.#lastPlaced = { position, enqueuedUs }
    if (enqueuedUs === originalUs) return record
    return { ...record, publication: withMetadata(publication, { enqueuedUs }) }
  }

  /** Returns the enqueue time of a message, a lower bound from `samples`, or undefined if neither is known. */
  of(position: number, publication: Publication): number | undefined {
    const { enqueuedUs } = metadataOf(publication)
    if (enqueuedUs > 0) return enqueuedUs
    const [wallMs] = this.samples.findLast(([, nextPosition]) => nextPosition <= position) ?? []
    return wallMs === undefined ? undefined : Math.floor(wallMs) * 1000
  }

  /** Returns a position below which, according to `samples`, all messages were enqueued before `timeUs`. */
  sampledPosition(timeUs: number): number {
    return this.samples.findLast(([wallMs]) => wallMs * 1000 <= timeUs)?.[1] ?? 0
  }
}

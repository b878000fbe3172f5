/**
 * An undo log for checksums. It yields the checksums as of a recent second, which agree between nodes while later messages are in transit.
 *
 * A change is filed under the second of its new stamp, so the order of arrival does not matter. Topics are identified by their hash. A
 * collision only causes a needless comparison.
 */
import type { RetainedStamp } from '../../../core/publication.ts'
import {
  entryChecksum,
  RETAINED_BUCKETS,
  retainedBucket,
  secondOf,
} from '../../../core/retained/retained-buckets.ts'
import { compareStamps } from '../../../core/retained/retained-entry.ts'

/** Stamps by topic hash. They are stored as numbers, because objects that live for seconds are expensive to garbage-collect. */
class StampMap {
  readonly #offsets = new Map<number, number>()
  /** Pairs of time and origin; NaN for an undefined stamp. */
  readonly #values: number[] = []

  has(hash: number): boolean {
    return this.#offsets.has(hash | 0)
  }

  get(hash: number): RetainedStamp | undefined {
    const at = this.#offsets.get(hash | 0)
    if (at === undefined || Number.isNaN(this.#values[at])) return undefined
    return { time: this.#values[at] as number, origin: this.#values[at + 1] as number }
  }

  set(hash: number, stamp: RetainedStamp | undefined): void {
    this.#offsets.set(hash | 0, this.#values.length)
    this.#values.push(stamp?.time ?? NaN, stamp?.origin ?? NaN)
  }
}

interface Second {
  /** The stamp that each changed topic had before this second; undefined if it had no entry. */
  readonly before: StampMap
  /** What the changes added to each bucket's checksum. */
  readonly added: Uint32Array
  total: number
}

export class RecentChanges {
  readonly #seconds = new Map<number, Second>()
  #first = 0
  #last = -1

  /** Records changes stamped in this range of seconds from now on, and forgets all others. */
  keep(first: number, last: number): void {
    this.#first = first
    this.#last = last
    for (const second of this.#seconds.keys()) if (!this.has(second)) this.#seconds.delete(second)
  }

  has(second: number): boolean {
    return this.#first <= second && second <= this.#last
  }

  /** Returns the changes stamped in this second or later. */
  since(first: number): readonly Pick<Second, 'added' | 'total'>[] {
    return [...this.#seconds].filter(([second]) => second >= first).map(([, changes]) => changes)
  }

  changed(hash: number, before: RetainedStamp | undefined, after: RetainedStamp): void {
    const second = secondOf(after)
    if (!this.has(second)) return
    let changes = this.#seconds.get(second)
    if (changes === undefined) {
      changes = { before: new StampMap(), added: new Uint32Array(RETAINED_BUCKETS), total: 0 }
      this.#seconds.set(second, changes)
    }
    if (before === undefined || secondOf(before) !== second) changes.before.set(hash, before)
    add(changes, hash, entryChecksum(hash, after) - entryChecksum(hash, before))
  }

  /** Inserts a version into the topic's history that arrived after a newer one. */
  superseded(hash: number, stamp: RetainedStamp): void {
    const later = [...this.#seconds].filter(
      ([second, { before }]) => second > secondOf(stamp) && before.has(hash),
    )
    const next = later.sort(([a], [b]) => a - b)[0]?.[1]
    const before = next?.before.get(hash)
    if (next === undefined || (before !== undefined && compareStamps(before, stamp) >= 0)) return
    next.before.set(hash, stamp)
    add(next, hash, entryChecksum(hash, before) - entryChecksum(hash, stamp))
    this.changed(hash, before, stamp)
  }
}

function add(changes: Second, hash: number, difference: number): void {
  const bucket = retainedBucket(hash)
  changes.added[bucket] = (changes.added[bucket] as number) + difference
  changes.total = (changes.total + difference) >>> 0
}

/**
 * Checksums of this node's retained topics and stamps, per bucket and in total, for comparison with other nodes.
 *
 * It holds no messages. Invariant: a bucket's checksum is the sum of `entryChecksum` over its entries, updated on every
 * change.
 *
 * An undo log yields the checksums as of a recent second, which agree between nodes while later messages are in transit.
 *
 * A change is filed under the second of its new stamp, so the order of arrival does not matter. Topics are identified by their hash. A
 * collision only causes a needless comparison.
 */
import type { SettledChecksums } from '../../../core/ports/retained.ts'
import type { RetainedStamp } from '../../../core/publication.ts'
import {
  entryChecksum,
  RETAINED_BUCKETS,
  retainedBucket,
  retainedHash,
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

export class RetainedChecksums implements SettledChecksums {
  readonly #checksums = new Uint32Array(RETAINED_BUCKETS)
  #total = 0
  count = 0
  /** The undo log, which covers the seconds from `#first` to `#last`. */
  readonly #seconds = new Map<number, Second>()
  #first = 0
  #last = -1

  get checksum(): number {
    return this.#total
  }

  checksumOf(bucket: number): number {
    return this.#checksums[bucket] ?? 0
  }

  keepChanges(firstSecond: number, lastSecond: number): void {
    this.#first = firstSecond
    this.#last = lastSecond
    for (const second of this.#seconds.keys()) if (!this.hasChangesOf(second)) this.#seconds.delete(second)
  }

  hasChangesOf(second: number): boolean {
    return this.#first <= second && second <= this.#last
  }

  before(second: number): number {
    return this.#since(second).reduce((checksum, { total }) => (checksum - total) >>> 0, this.#total)
  }

  ofBuckets(second: number): Uint32Array {
    const recent = second === 0 ? [] : this.#since(second)
    return this.#checksums.map((current, bucket) =>
      recent.reduce((checksum, { added }) => checksum - (added[bucket] as number), current),
    )
  }

  /** Inserts a version into the topic's history that arrived after a newer one. */
  superseded(topic: string, stamp: RetainedStamp): void {
    const hash = retainedHash(topic)
    const later = [...this.#seconds].filter(
      ([second, { before }]) => second > secondOf(stamp) && before.has(hash),
    )
    const next = later.sort(([a], [b]) => a - b)[0]?.[1]
    const before = next?.before.get(hash)
    if (next === undefined || (before !== undefined && compareStamps(before, stamp) >= 0)) return
    next.before.set(hash, stamp)
    add(next, hash, entryChecksum(hash, before) - entryChecksum(hash, stamp))
    this.#log(hash, before, stamp)
  }

  /** Records a change of the topic's stamp. Undefined means no entry. */
  change(topic: string, before: RetainedStamp | undefined, after: RetainedStamp | undefined): void {
    const hash = retainedHash(topic)
    const bucket = retainedBucket(hash)
    const difference = entryChecksum(hash, after) - entryChecksum(hash, before)
    if (after !== undefined) this.#log(hash, before, after)
    this.#checksums[bucket] = (this.#checksums[bucket] ?? 0) + difference
    this.#total = (this.#total + difference) >>> 0
    this.count += (after ? 1 : 0) - (before ? 1 : 0)
  }

  /** Returns the changes stamped in this second or later. */
  #since(first: number): readonly Second[] {
    return [...this.#seconds].filter(([second]) => second >= first).map(([, changes]) => changes)
  }

  #log(hash: number, before: RetainedStamp | undefined, after: RetainedStamp): void {
    const second = secondOf(after)
    if (!this.hasChangesOf(second)) return
    let changes = this.#seconds.get(second)
    if (changes === undefined) {
      changes = { before: new StampMap(), added: new Uint32Array(RETAINED_BUCKETS), total: 0 }
      this.#seconds.set(second, changes)
    }
    if (before === undefined || secondOf(before) !== second) changes.before.set(hash, before)
    add(changes, hash, entryChecksum(hash, after) - entryChecksum(hash, before))
  }
}

function add(changes: Second, hash: number, difference: number): void {
  const bucket = retainedBucket(hash)
  changes.added[bucket] = (changes.added[bucket] as number) + difference
  changes.total = (changes.total + difference) >>> 0
}

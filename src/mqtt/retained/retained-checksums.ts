/**
 * Checksums of this node's retained topics and stamps, per bucket and in total, for comparison with other nodes.
 *
 * It holds no messages. Invariant: a bucket's checksum is the sum of `entryChecksum` over its entries, updated on every
 * change.
 */
import type { SettledChecksums } from '../../../core/ports/retained.ts'
import type { RetainedStamp } from '../../../core/publication.ts'
import {
  entryChecksum,
  RETAINED_BUCKETS,
  retainedBucket,
  retainedHash,
} from '../../../core/retained/retained-buckets.ts'
import { RecentChanges } from './recent-changes.ts'

export class RetainedChecksums implements SettledChecksums {
  readonly #recent = new RecentChanges()
  readonly #checksums = new Uint32Array(RETAINED_BUCKETS)
  #total = 0
  count = 0

  get checksum(): number {
    return this.#total
  }

  checksumOf(bucket: number): number {
    return this.#checksums[bucket] ?? 0
  }

  keepChanges(firstSecond: number, lastSecond: number): void {
    this.#recent.keep(firstSecond, lastSecond)
  }

  hasChangesOf(second: number): boolean {
    return this.#recent.has(second)
  }

  before(second: number): number {
    return this.#recent.since(second).reduce((checksum, { total }) => (checksum - total) >>> 0, this.#total)
  }

  ofBuckets(second: number): Uint32Array {
    const recent = second === 0 ? [] : this.#recent.since(second)
    return this.#checksums.map((current, bucket) =>
      recent.reduce((checksum, { added }) => checksum - (added[bucket] as number), current),
    )
  }

  /** Records a version that arrived after a newer one of its topic. */
  superseded(topic: string, stamp: RetainedStamp): void {
    this.#recent.superseded(retainedHash(topic), stamp)
  }

  /** Records a change of the topic's stamp. Undefined means no entry. */
  change(topic: string, before: RetainedStamp | undefined, after: RetainedStamp | undefined): void {
    const hash = retainedHash(topic)
    const bucket = retainedBucket(hash)
    const difference = entryChecksum(hash, after) - entryChecksum(hash, before)
    if (after !== undefined) this.#recent.changed(hash, before, after)
    this.#checksums[bucket] = (this.#checksums[bucket] ?? 0) + difference
    this.#total = (this.#total + difference) >>> 0
    this.count += (after ? 1 : 0) - (before ? 1 : 0)
  }
}

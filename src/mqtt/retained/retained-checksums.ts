/**
 * Checksums of this node's retained topics and stamps, per bucket and in total, for comparison with other nodes.
 *
 * It holds no messages. Invariant: a bucket's checksum is the sum of `markOf` over its entries, updated on every
 * change.
 */
import { mix32 } from '../../core/interest-hash.ts'
import type { RetainedStamp } from '../../core/publication.ts'
import { RETAINED_BUCKETS, retainedBucket, retainedHash } from '../../core/retained-buckets.ts'

export class RetainedChecksums {
  readonly #checksums = new Uint32Array(RETAINED_BUCKETS)
  #total = 0
  #count = 0

  get checksum(): number {
    return this.#total
  }

  get count(): number {
    return this.#count
  }

  checksumOf(bucket: number): number {
    return this.#checksums[bucket] ?? 0
  }

  bucketOf(topic: string): number {
    return retainedBucket(retainedHash(topic))
  }

  /** Records a change of the topic's stamp. Undefined means no entry. */
  change(topic: string, before: RetainedStamp | undefined, after: RetainedStamp | undefined): void {
    const hash = retainedHash(topic)
    const bucket = retainedBucket(hash)
    const difference = (after ? markOf(hash, after) : 0) - (before ? markOf(hash, before) : 0)
    this.#checksums[bucket] = (this.#checksums[bucket] ?? 0) + difference
    this.#total = (this.#total + difference) >>> 0
    this.#count += (after ? 1 : 0) - (before ? 1 : 0)
  }
}

function markOf(hash: number, { time, origin }: RetainedStamp): number {
  const low = mix(hash ^ ((time % 2 ** 32) | 0))
  const high = mix(low ^ Math.floor(time / 2 ** 32))
  return mix(high ^ ((origin % 2 ** 32) | 0) ^ Math.imul(Math.floor(origin / 2 ** 32), 0x9e3779b1)) >>> 0
}

function mix(hash: number): number {
  return mix32(hash) >>> 0
}

/**
 * The requesting side of a comparison, which narrows a difference by time before it lists a whole bucket (WIRE.md).
 *
 * For each bucket that differs, the peer lists the topics that changed recently on either node, and sends the checksum of the rest. If
 * that differs too, the request is repeated for a longer period, and finally for all topics. Buckets are requested in rounds of bounded
 * size, so neither node blocks.
 */
import type { RetainedReplica } from '../../core/ports/retained.ts'
import { entryChecksum, retainedHash } from '../../core/retained/retained-buckets.ts'
import type { RetainedFrame } from '../wire/retained-frame-codec.ts'

/** How far each attempt looks back from the end of this node's coverage. */
const LOOKBACK_MS = [15_000, 240_000, 3_600_000, Infinity]
/** A round asks for buckets with about this many entries in total. */
const ROUND_ENTRIES = 4000
const ROUND_BUCKETS_MAX = 512
/** A bucket whose recent topics have more characters is listed whole, which bounds the size of a request. */
const REQUEST_LENGTH_MAX = 256 * 1024

type ListRequest = Extract<RetainedFrame, { type: 'list' }>

export class BucketComparison {
  readonly #replica: RetainedReplica
  readonly #coveredMs: number
  readonly #roundSize: number
  readonly #bucketCount: number
  /** Buckets to request, last first, each with its index in `LOOKBACK_MS`. */
  readonly #todo: { readonly bucket: number; readonly attempt: number }[]
  readonly #requested = new Map<number, ListRequest & { readonly attempt: number }>()

  /** `entryCount` is the larger of the two nodes' counts. */
  constructor(replica: RetainedReplica, buckets: readonly number[], entryCount: number, coveredMs: number) {
    const bucketSize = entryCount / replica.bucketCount
    this.#replica = replica
    this.#coveredMs = coveredMs
    this.#roundSize = Math.min(ROUND_BUCKETS_MAX, Math.ceil(ROUND_ENTRIES / bucketSize))
    this.#bucketCount = buckets.length
    this.#todo = buckets.map(bucket => ({ bucket, attempt: bucketSize < 1 ? LOOKBACK_MS.length - 1 : 0 }))
  }

  get isRoundOver(): boolean {
    return this.#requested.size === 0
  }

  /** The fraction of the differing buckets that has been compared. */
  get progress(): number {
    return 1 - (this.#todo.length + this.#requested.size) / Math.max(1, this.#bucketCount)
  }

  /** Returns the requests of the next round; none if the comparison is complete. */
  nextRound(): readonly ListRequest[] {
    for (const { bucket, attempt } of this.#todo.splice(-this.#roundSize)) {
      const sinceMs = Math.max(0, this.#coveredMs - (LOOKBACK_MS[attempt] as number))
      const topics = sinceMs === 0 ? [] : [...this.#replica.topicsOf(bucket, { sinceMs })]
      const isTooLong = topics.reduce((sum, { length }) => sum + length, 0) > REQUEST_LENGTH_MAX
      const selection = isTooLong ? { sinceMs: 0, topics: [] } : { sinceMs, topics }
      this.#requested.set(bucket, { type: 'list', bucket, attempt, ...selection })
    }
    return [...this.#requested.values()]
  }

  /**
   * Handles the end of a bucket's listing. Returns the topics that the peer would have listed if it had them, or undefined if the bucket
   * was not requested.
   */
  listed(bucket: number, named: ReadonlySet<string>, peerRest: number): Iterable<string> | undefined {
    const request = this.#requested.get(bucket)
    if (request === undefined) return undefined
    this.#requested.delete(bucket)
    if (request.sinceMs === 0) return this.#replica.topicsOf(bucket)
    if (checksumWithout(this.#replica, bucket, new Set([...named, ...request.topics])) !== peerRest)
      this.#todo.push({ bucket, attempt: request.attempt + 1 })
    return request.topics
  }
}

function checksumWithout(replica: RetainedReplica, bucket: number, topics: ReadonlySet<string>): number {
  let checksum = replica.checksums.checksumOf(bucket)
  for (const topic of topics)
    checksum = (checksum - entryChecksum(retainedHash(topic), replica.entryOf(topic)?.stamp)) >>> 0
  return checksum
}

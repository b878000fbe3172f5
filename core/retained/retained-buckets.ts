import { wallMsOf } from '../hybrid-clock.ts'
import { hashText, mix32 } from '../interest-hash.ts'
import type { RetainedStamp } from '../publication.ts'

/** Number of buckets, by topic hash, in which nodes compare retained messages. Must be the same on every node. */
export const RETAINED_BUCKETS = 4096

export function retainedHash(topic: string): number {
  return hashText(topic)
}

export function retainedBucket(hash: number): number {
  return hash & (RETAINED_BUCKETS - 1)
}

/** Returns what a topic with this hash adds to its bucket's checksum. `stamp` is undefined if the topic has no entry. */
export function entryChecksum(hash: number, stamp: RetainedStamp | undefined): number {
  if (stamp === undefined) return 0
  const { time, origin } = stamp
  const low = mix32(hash ^ (time | 0))
  const high = mix32(low ^ Math.floor(time / 2 ** 32))
  return mix32(high ^ (origin | 0) ^ Math.imul(Math.floor(origin / 2 ** 32), 0x9e3779b1)) >>> 0
}

/** Returns the stamp's time in whole seconds since the Unix epoch. */
export function secondOf({ time }: RetainedStamp): number {
  return Math.floor(wallMsOf(time) / 1000)
}

/** Upper bounds in ms of the propagation time histogram. One more bucket counts longer times. */
export const PROPAGATION_BUCKETS_MS = [
  ...[1, 2, 5, 10, 15, 20, 30, 40, 50, 60, 70, 80, 90, 100],
  ...[120, 150, 200, 300, 500, 1000, 2000, 5000],
] as const

/** Cumulative counters of the interest exchange. */
export interface InterestStats {
  /** Deltas published by gossip, and deltas sent over a link. */
  deltasSent: number
  deltasStreamed: number
  /** Well-formed deltas received from current members by gossip or over a link, including duplicates. */
  deltasReceived: number
  /** Individual changes applied from deltas. */
  changesApplied: number
  /** Times a delta arrived while an earlier one was missing. */
  gaps: number
  /** Repairs sent completely, their bytes, and repairs received and verified. Initial transfers are included. */
  repairsSent: number
  repairBytesSent: number
  repairsReceived: number
  /** Bloom filter segments received in repairs. */
  segmentsReceived: number
  /** Repairs caused by lost changes, a checksum mismatch or a peer's Bloom filter rebuild. Initial pulls are not counted. */
  repairs: number
  /** Peers' digests by comparison result; see the metric `gossip_digests_total`. */
  digestsAgreed: number
  digestsBehind: number
  digestsDiffered: number
  digestsUnknown: number
  /** Messages and frames that were malformed or inconsistent. */
  rejected: number
  /** Messages and frames dropped because a member exceeded a rate limit, which closes its link. */
  flooded: number
  /** Messages and frames from non-members, other incarnations or this node itself, and frames before `start`. */
  ignored: number
  barriersReached: number
  barriersTimedOut: number
  /**
   * Propagation time of this node's batches, from the first change to the last member's acknowledgement: non-cumulative
   * counts per bucket of `PROPAGATION_BUCKETS_MS`, then the sum and the maximum in ms.
   */
  readonly spreadCounts: number[]
  spreadSumMs: number
  spreadMaxMs: number
}

export function createInterestStats(): InterestStats {
  return {
    deltasSent: 0,
    deltasStreamed: 0,
    deltasReceived: 0,
    changesApplied: 0,
    gaps: 0,
    repairsSent: 0,
    repairBytesSent: 0,
    repairsReceived: 0,
    segmentsReceived: 0,
    repairs: 0,
    digestsAgreed: 0,
    digestsBehind: 0,
    digestsDiffered: 0,
    digestsUnknown: 0,
    rejected: 0,
    flooded: 0,
    ignored: 0,
    barriersReached: 0,
    barriersTimedOut: 0,
    spreadCounts: new Array<number>(PROPAGATION_BUCKETS_MS.length + 1).fill(0),
    spreadSumMs: 0,
    spreadMaxMs: 0,
  }
}

/** Records the time that one batch took to be applied by all members. */
export function recordPropagation(stats: InterestStats, ms: number): void {
  const found = PROPAGATION_BUCKETS_MS.findIndex(bound => ms <= bound)
  const index = found === -1 ? PROPAGATION_BUCKETS_MS.length : found
  stats.spreadCounts[index] = (stats.spreadCounts[index] ?? 0) + 1
  stats.spreadSumMs += ms
  stats.spreadMaxMs = Math.max(stats.spreadMaxMs, ms)
}

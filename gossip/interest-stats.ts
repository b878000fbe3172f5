/** Upper bounds in ms of the propagation time histogram. One more bucket counts longer times. */
export const PROPAGATION_BUCKETS_MS = [
  ...[1, 2, 5, 10, 15, 20, 30, 40, 50, 60, 70, 80, 90, 100],
  ...[120, 150, 200, 300, 500, 1000, 2000, 5000],
] as const

/** Cumulative counters of the interest exchange. */
export type InterestStats = ReturnType<typeof createInterestStats>

export function createInterestStats() {
  return {
    deltasSent: 0,
    /** Deltas sent over a link, counted once per peer. */
    deltasStreamed: 0,
    /** Deltas sent through the relays, counted once per peer, and those of them that had to be repeated over the link. */
    deltasRelayed: 0,
    relayRetries: 0,
    /** Well-formed deltas received from current members by gossip or over a link, including duplicates. */
    deltasReceived: 0,
    changesApplied: 0,
    /** Waits for a missing delta. Further deltas that arrive during a wait are not counted. */
    gaps: 0,
    /** Repairs sent completely, including initial transfers. */
    repairsSent: 0,
    repairBytesSent: 0,
    repairsReceived: 0,
    segmentsReceived: 0,
    /** Times that a known interest needed a repair, as after lost changes or a Bloom filter rebuild. Excludes `markStale` calls. */
    repairs: 0,
    /** Peers' digests that showed no difference and no overdue change; see the metric `grapevine_gossip_digests_total`. */
    digestsAgreed: 0,
    digestsBehind: 0,
    digestsDiffered: 0,
    digestsUnknown: 0,
    /** Messages and frames that were malformed or inconsistent. */
    rejected: 0,
    /** Messages and frames dropped because a member exceeded a rate limit, which closes its link. */
    flooded: 0,
    /** Messages and frames from non-members, other incarnations or this node itself, and frames before `start`. */
    ignored: 0,
    barriersReached: 0,
    barriersTimedOut: 0,
    /** Batches per bucket of `PROPAGATION_BUCKETS_MS` (not cumulative), from the first change to the last member's acknowledgement. */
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

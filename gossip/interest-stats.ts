import { LatencyHistogram } from '../core/latency-histogram.ts'

/** Bucket upper bounds in seconds for the propagation time. */
export const PROPAGATION_BOUNDS = [
  1, 2, 5, 10, 15, 20, 30, 40, 50, 60, 70, 80, 90, 100, 120, 150, 200, 300, 500, 1000, 2000, 5000,
].map(ms => ms / 1000)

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
    /** Deltas that this member has acknowledged for a sibling instead of passing them on, counted once per sibling. */
    deltasCovered: 0,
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
    /** The time of each batch from its first change to the last member's acknowledgement. */
    spread: new LatencyHistogram(PROPAGATION_BOUNDS),
    spreadMaxMs: 0,
  }
}

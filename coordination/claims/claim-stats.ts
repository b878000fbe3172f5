import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import type { ClaimRefusal } from '../../core/ports/session-ownership.ts'
import { LatencyHistogram, STORE_CALL_BOUNDS } from '../../core/latency-histogram.ts'

/** Claim statistics since the process started, for metrics. */
export type ClaimStats = ReturnType<typeof newClaimStats>

export function newClaimStats() {
  return {
    /** Latency from the first request to a remote owner until the session was claimed. */
    takeovers: new LatencyHistogram(STORE_CALL_BOUNDS),
    /**
     * Claims of sessions not owned here, unless refused up front (suspension, replaced store). A claim counts again after each wait for
     * its owner's failover or restart.
     */
    claims: 0,
    claimed: 0,
    refused: {
      unavailable: 0,
      'owner-unreachable': 0,
      'owner-lost': 0,
      contended: 0,
      suspended: 0,
      quota: 0,
      bound: 0,
    } satisfies Record<ClaimRefusal, number>,
    /** Swaps that failed because the record had changed since the claim read it. */
    racesLost: 0,
    /** Sessions taken from a dead owner with loss of state (`sessions.onOwnerLost: fresh`). */
    sessionsLost: 0,
    /** Store transactions sent by `ClaimBatcher`. */
    batches: 0,
    batchedOperations: 0,
    /** Batches cut off at the limit on operations or bytes while more operations were waiting. */
    fullBatches: 0,
    unknownBatches: 0,
    /** Keys put or deleted by successful batched operations and `claimAtOnce`. */
    writes: 0,
    /** Total length of the keys and values counted in `writes`. */
    bytesWritten: 0,
    /** Expiry or will updates dropped because too many were pending or the node was stopping. */
    rewritesDropped: 0,
    /** Bytes currently charged to `WillBudget`: this node's wills in the coordination store or being written, unless awaiting deletion. */
    storedWillBytes: 0,
    /** Times a will was encoded as a header only, being too large or over the budget. The leader cannot publish such a will. */
    willsLeftOut: 0,
  }
}

/** Adds the puts and deletes among `operations` to the write counters. */
export function countWrites(stats: ClaimStats, operations: readonly CoordinationOperation[]): void {
  for (const operation of operations) {
    if (operation.type !== 'put' && operation.type !== 'delete') continue
    stats.writes++
    stats.bytesWritten += operation.key.length
    if (operation.type === 'put') stats.bytesWritten += operation.value.length
  }
}

import type { CoordinationOperation } from '../../src/core/ports/coordination-store.ts'
import type { ClaimRefusal } from '../../src/core/ports/session-ownership.ts'
import { LatencyHistogram, STORE_CALL_BOUNDS } from '../../src/core/latency-histogram.ts'

/** Claim statistics since the process started, for metrics. */
export interface ClaimStats {
  /** Latency from the first request to a remote owner until the session was claimed. */
  readonly takeovers: LatencyHistogram
  /** Claims of sessions not owned here, except those refused up front (suspension, replaced store). Retries after a failover wait count. */
  claims: number
  claimed: number
  readonly refused: Record<ClaimRefusal, number>
  /** Attempts that failed because another node had written the record meanwhile. */
  racesLost: number
  /** Sessions taken from a dead owner with loss of state (`sessions.onOwnerLost: fresh`). */
  sessionsLost: number
  /** Store transactions sent by `ClaimBatcher`. */
  batches: number
  batchedOperations: number
  /** Batches that reached the limit on operations or bytes. */
  fullBatches: number
  unknownBatches: number
  /** Keys put or deleted by successful batched operations and `claimAtOnce`. */
  writes: number
  /** Total length of the keys and values counted in `writes`. */
  bytesWritten: number
  /** Expiry or will updates dropped because too many were pending or the node was stopping. */
  rewritesDropped: number
  /** Bytes of wills that this node currently keeps in the coordination store. */
  keptWillBytes: number
  /** Wills stored as a header only, being too large or over the budget. Only this node can publish them. */
  willsLeftOut: number
}

export function newClaimStats(): ClaimStats {
  return {
    takeovers: new LatencyHistogram(STORE_CALL_BOUNDS),
    claims: 0,
    claimed: 0,
    refused: {
      unavailable: 0,
      'owner-unreachable': 0,
      'owner-lost': 0,
      contended: 0,
      suspended: 0,
      quota: 0,
    },
    racesLost: 0,
    sessionsLost: 0,
    batches: 0,
    batchedOperations: 0,
    fullBatches: 0,
    unknownBatches: 0,
    writes: 0,
    bytesWritten: 0,
    rewritesDropped: 0,
    keptWillBytes: 0,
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

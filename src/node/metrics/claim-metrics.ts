import type { ClaimStats } from '../../../coordination/claims/claim-stats.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { counter, counters, gauge } from '../../../core/metric-builders.ts'

const REFUSAL_CAUSES: Readonly<Record<keyof ClaimStats['refused'], string>> = {
  unavailable: 'the coordination store did not respond or was just replaced, or too many claims were waiting',
  'owner-unreachable': 'the node that owns the session was unreachable, but may still be running',
  'owner-lost': 'the node that owns the session was down, and had not yet returned or failed over',
  contended: 'another node claimed the session first, or its owner kept asking for a retry',
  suspended: 'this node was suspended',
  quota: 'the coordination store was too full for a new persistent session',
  bound: 'the session belongs to another user',
}

/** Metrics of session claims and their load on the coordination store. */
export function claimMetrics(stats: Readonly<ClaimStats>): Metric[] {
  const refused = Object.keys(stats.refused) as (keyof ClaimStats['refused'])[]
  return [
    ...counters(() => stats, {
      claims: ['claims_started', 'Session claims that required a call to the coordination store.'],
      claimed: ['claims_succeeded', 'Claims that made this node the owner.'],
    }),
    ...refused.map(reason =>
      counter(
        `claims_refused_${reason.replaceAll('-', '_')}`,
        `Session claims refused because ${REFUSAL_CAUSES[reason]}.`,
        () => stats.refused[reason],
      ),
    ),
    ...counters(() => stats, {
      racesLost: ['claims_races_lost', 'Claim attempts that lost a race with another node.'],
      sessionsLost: [
        'claims_sessions_lost',
        'Sessions whose state was discarded because their owner is down (sessions.onOwnerLost: fresh).',
      ],
      batches: ['claims_batches', 'Batches of claims sent to the coordination store.'],
      batchedOperations: ['claims_batched_operations', 'Operations in claim batches.'],
      fullBatches: ['claims_batches_full', 'Claim batches that reached the maximum size.'],
      unknownBatches: ['claims_batches_unknown', 'Claim batches whose outcome is unknown.'],
      writes: ['claims_keys_written', 'Keys put or deleted by claim batches.'],
      bytesWritten: ['claims_written_bytes', 'Bytes of keys and values written by claim batches.'],
    }),
    gauge(
      'kept_will_bytes',
      'Bytes of will messages that this node stores in the coordination store.',
      () => stats.storedWillBytes,
    ),
    ...counters(() => stats, {
      willsLeftOut: [
        'wills_not_kept',
        'Will messages stored in the journal instead of the coordination store, because they are too large or exceed sessions.storedWillBytesMax.',
      ],
      rewritesDropped: [
        'claims_rewrites_dropped',
        'Updates of a session expiry interval or will that were not stored because too many were pending.',
      ],
    }),
  ]
}

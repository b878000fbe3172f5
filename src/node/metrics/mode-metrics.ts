import type { Coordinator } from '../../../coordination/coordinator.ts'
import type { InterestExchange } from '../../../gossip/interest-exchange.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { SwitchPhase } from '../../../core/ports/subscription-mode.ts'
import { metricBuilders } from '../../../core/metric-builders.ts'

const { counters, gauge } = metricBuilders('mode_')

const PHASES: Record<SwitchPhase, number> = { 'write-both': 1, compare: 2, 'cut-over': 3, 'stop-old': 4 }

/** Metrics of the subscription mode, mode switches, and the interest records in the coordination store. */
export function modeMetrics(
  { mode, routes }: Pick<Coordinator, 'mode' | 'routes'>,
  { feeds }: Pick<InterestExchange, 'feeds'>,
): Metric[] {
  return [
    gauge(
      'is_etcd',
      '1 while subscriptions propagate through the coordination store, 0 while they propagate by gossip.',
      () => (mode.status().mode === 'etcd' ? 1 : 0),
    ),
    gauge(
      'switch_phase',
      'Phase of the current mode switch: 1 write-both, 2 compare, 3 cut-over, 4 stop-old; 0 if there is none.',
      () => {
        const { current } = mode.status()
        return current === undefined ? 0 : PHASES[current.phase]
      },
    ),
    gauge(
      'writes_paused',
      '1 while this member has paused its subscription writes because etcd is near its quota.',
      () => (mode.quota.pauseReason === undefined ? 0 : 1),
    ),
    ...counters(() => mode.stats, {
      switched: ['switches', 'Completed mode switches seen by this node.'],
      aborted: ['switches_aborted', 'Aborted mode switches seen by this node.'],
    }),
    ...counters(() => feeds.stats, {
      comparisons: [
        'comparisons',
        'Comparisons of a member’s interest as received by gossip and from the coordination store.',
      ],
      mismatches: ['mismatches', 'Comparisons of the two interest feeds that found a difference.'],
    }),
    ...counters(() => routes.stats, {
      writes: ['record_writes', 'Transactions that wrote interest into the coordination store.'],
      bytesWritten: [
        'record_bytes',
        'Bytes of keys and values of interest written into the coordination store.',
      ],
      refused: ['record_writes_refused', 'Interest writes refused because the coordination store was full.'],
    }),
    ...counters(() => feeds.stats, {
      recordedDeltas: ['record_deltas', 'Delta messages of other members read from the coordination store.'],
      recordsRejected: ['records_rejected', 'Interest records of other members that could not be decoded.'],
    }),
  ]
}

import { DAMAGE_OUTCOMES, type DamageReport } from '../../../core/damage-report.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { metricBuilders } from '../../../core/metric-builders.ts'

const { counter, gauge } = metricBuilders('storage_')

/** Covers the node's own store and the replicas that it hosts or has promoted (PROTOCOL 18). */
export function damageMetrics(report: DamageReport): Metric[] {
  return [
    ...DAMAGE_OUTCOMES.map(outcome =>
      counter(
        'damaged_records',
        'Damaged records on this disk: repaired, discarded (rebuilt, or fetched from other members), or lost. An unreadable key range counts as one.',
        () => report.counts[outcome],
        { outcome },
      ),
    ),
    gauge(
      'damage_unrepaired',
      'Damaged records or key ranges that wait for a good copy, or cannot be repaired in place.',
      () => report.unrepairedCount,
    ),
    counter(
      'scrub_passes',
      'Completed background verifications of the local store or a hosted replica.',
      () => report.scrubPasses,
    ),
  ]
}

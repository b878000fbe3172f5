import type { MeshStats } from './peer-connector.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import { metricBuilders } from '../../core/metric-builders.ts'

export function meshMetrics({ stats }: { readonly stats: Readonly<MeshStats> }): Metric[] {
  const { counter } = metricBuilders('mesh_')
  return [
    counter('dials', 'Attempts by this node to open a link to another member.', () => stats.dials),
    counter('dials_failed', 'Failed attempts to open a link to another member.', () => stats.dialsFailed),
    counter(
      'links_lost',
      'Established links to members that went down, except on a membership change or shutdown.',
      () => stats.linksLost,
    ),
  ]
}

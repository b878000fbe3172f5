import type { MeshStats } from '../../core/mesh-stats.ts'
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
    counter(
      'writes',
      'Writes to links, without heartbeats. The frames to one member in one event loop turn count as one.',
      () => stats.writes,
    ),
    ...Object.entries(stats.channels).flatMap(([channel, sent]) => [
      counter(
        'sent_frames',
        'Frames sent to other members. Each QoS 0 publication counts as one.',
        () => sent.frames,
        { channel },
      ),
      counter('sent_bytes', 'Bytes of frames sent to other members, before encryption.', () => sent.bytes, {
        channel,
      }),
    ]),
  ]
}

import type { MeshStats } from '../../core/mesh-stats.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import { metricBuilders } from '../../core/metric-builders.ts'

export function meshMetrics({ stats }: { readonly stats: Readonly<MeshStats> }): Metric[] {
  const { counter, counters } = metricBuilders('mesh_')
  return [
    ...counters(() => stats, {
      dials: ['dials', 'Attempts by this node to open a link to another member.'],
      dialsFailed: ['dials_failed', 'Failed attempts to open a link to another member.'],
      linksLost: [
        'links_lost',
        'Established links to members that went down, except on a membership change or shutdown.',
      ],
      writes: [
        'writes',
        'Writes to links, without heartbeats. The frames to one member in one event loop turn count as one.',
      ],
    }),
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

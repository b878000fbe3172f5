import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { MqttParts } from '../assembly/mqtt-parts.ts'
import { metricBuilders } from '../../../core/metric-builders.ts'

const { counter, counters, gauge } = metricBuilders('retained_')

/** Metrics of retained messages, payload fetches and anti-entropy. */
export function retainedMetrics({
  mqtt: { retained, stats: clients },
  retainedReplication: { placement, batches, sync, sharedIndex, channelStats },
}: Pick<MqttParts, 'mqtt' | 'retainedReplication'>): Metric[] {
  const { stats } = placement.fetches
  const fetches = (outcome: 'found' | 'missing'): Metric =>
    counter(
      'fetches',
      'Fetches of large retained payloads from other nodes, for subscribers or for storage here; missing: no reachable node had it.',
      () => stats[outcome],
      { outcome },
    )
  return [
    gauge('messages', 'Retained messages in the cluster, as known to this node.', () => retained.usage.count),
    gauge(
      'own_index',
      '1 if this worker has a complete index of the retained messages, 0 if it reads the index of another.',
      () => Number(sharedIndex.hasCompleteIndex),
    ),
    gauge(
      'held_bytes',
      'Bytes of retained messages in memory and on disk on this node: topics, properties and locally stored payloads.',
      () => retained.byteCount,
    ),
    gauge(
      'tombstones',
      'Tombstones of deleted and expired retained messages.',
      () => retained.tombstones.size,
    ),
    gauge('tombstone_bytes', 'Estimated memory of the tombstones.', () => retained.tombstones.byteCount),
    counter(
      'tombstones_evicted',
      'Tombstones that were dropped at their memory limit, before retained.tombstoneTtlMs had passed.',
      () => retained.tombstones.evictedCount,
    ),
    gauge(
      'cache_bytes',
      'Bytes of cached payloads of large retained messages that other nodes store.',
      () => placement.cache.byteCount,
    ),
    gauge(
      'payloads_misplaced',
      'Large retained payloads awaiting rebalancing: missing on this node, or held until their assigned nodes have them.',
      () => placement.misplacedCount,
    ),
    counter(
      'flooded',
      'Links closed because a member requested too many retained messages or did not read them.',
      () => sync.stats.flooded,
    ),
    ...counters(() => batches.stats, {
      batches: ['batches', 'Batches sent to members that only store retained messages.'],
      messages: ['batched', 'Retained messages sent in batches, counted once per member.'],
    }),
    fetches('found'),
    fetches('missing'),
    ...counters(() => clients, {
      retainedRefused: [
        'refused',
        'Messages that this node did not retain because of a limit (retained.messagesMax, bytesMax) or a shortage of space.',
      ],
      retainedRepeated: [
        'repeated',
        'Stored retained messages and deletions that were sent to a subscriber again, because its last one on the topic was older.',
      ],
      retainedFromFuture: [
        'from_future',
        'Retained messages rejected because the clock of the sending node is too far ahead.',
      ],
    }),
    ...counters(() => sync.stats, {
      passes: [
        'comparisons',
        'Times this node compared its retained messages with another’s because checksums differed.',
      ],
      postponed: [
        'comparisons_postponed',
        'Differing checksums that started no comparison, because messages in transit could explain them.',
      ],
      repaired: ['repaired', 'Retained messages updated on this node by a comparison with another node.'],
    }),
    counter('rejected', 'Malformed frames about retained messages.', () => channelStats.rejected),
  ]
}

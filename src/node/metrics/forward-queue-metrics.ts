import { ACCEPT_BOUNDS } from '../../../core/latency-histogram.ts'
import type { ForwardQueueStatus } from '../../../routing/forward/forwarder-stats.ts'
import type { PeerForwarder } from '../../../routing/forward/peer-forwarder.ts'
import type { SharedGroups } from '../../../routing/index/shared-groups.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { OfflineNodes } from '../offline-nodes.ts'
import { counters, gauge } from '../../../core/metric-builders.ts'

/** Metrics of the forward queues and outboxes for other nodes, acceptance latency, and shared-subscription routing. */
export function forwardQueueMetrics(
  forwarder: PeerForwarder,
  shared: SharedGroups,
  away: OfflineNodes,
): Metric[] {
  const { stats, acceptLatency } = forwarder
  const sum = (of: (queue: ForwardQueueStatus) => number) => (): number =>
    forwarder.peers.queues().reduce((total, queue) => total + of(queue), 0)
  return [
    gauge(
      'forward_waiting',
      'QoS ≥ 1 publications that other nodes have not accepted.',
      sum(({ waiting }) => waiting),
    ),
    gauge(
      'forward_outbox_messages',
      'Publications spooled to disk for lagging or offline nodes.',
      sum(({ outboxMessages }) => outboxMessages),
    ),
    gauge(
      'forward_outbox_bytes',
      'Bytes spooled to disk for lagging or offline nodes.',
      sum(({ outboxBytes }) => outboxBytes),
    ),
    gauge(
      'forward_nodes_late',
      'Lagging peers, whose QoS ≥ 1 messages currently go through an outbox on disk.',
      sum(({ presence, isThroughOutbox }) => (presence === 'member' && isThroughOutbox ? 1 : 0)),
    ),
    gauge(
      'forward_nodes_away',
      'Offline nodes for which messages are spooled.',
      sum(({ presence }) => (presence === 'away' ? 1 : 0)),
    ),
    gauge(
      'forward_nodes_away_unknown',
      'Offline nodes for which all QoS ≥ 1 messages are spooled because their subscriptions are unknown.',
      () => away.unknown.length,
    ),
    gauge(
      'forward_nodes_full',
      'Peers whose forward queue is full; clients that publish to them at QoS ≥ 1 are paused (backpressure).',
      sum(({ isFull }) => (isFull ? 1 : 0)),
    ),
    ...counters(() => stats, {
      heldBack: [
        'forward_held_back',
        'Publications added to a full forward queue, which paused their publishers.',
      ],
      lateness: ['forward_lateness', 'Times a member accepted nothing for routing.acceptTimeoutMs.'],
      pendingForwardsAdopted: [
        'forward_debts_taken',
        'Pending forwards taken over from the outboxes of other nodes when their publisher’s session migrated here.',
      ],
      pendingForwardsSkipped: [
        'forward_debts_left',
        'Sessions that migrated away with too many pending forwards to transfer; their clients’ next publications may overtake those.',
      ],
      stored: ['forward_stored', 'Publications spooled to an outbox.'],
    }),
    ...counters(() => shared.stats, {
      local: [
        'routing_shared_local',
        'Shared-subscription messages delivered to group members on this node.',
      ],
      forwarded: [
        'routing_shared_forwarded',
        'Shared-subscription messages forwarded to a group member on another node.',
      ],
      redispatched: [
        'routing_shared_redispatched',
        'Shared-subscription messages redispatched to another member because the first node had no available member or failed, or ' +
          'because their member was offline, stalled or slow, or its session ended.',
      ],
    }),
    ...counters(() => forwarder.receiver.stats, {
      refused: [
        'routing_shared_refused',
        'Messages returned to the sender because no shared-subscription member on this node could take them, or a durable queue was full.',
      ],
      deferred: [
        'forward_deferred',
        'Messages from other nodes that had to wait because this node was low on disk space or memory.',
      ],
    }),
    gauge('forward_waiting_max', 'Unaccepted QoS ≥ 1 publications in the longest forward queue.', () =>
      forwarder.peers.queues().reduce((most, { waiting }) => Math.max(most, waiting), 0),
    ),
    {
      name: 'forward_accept_seconds',
      type: 'histogram',
      help: 'Seconds from sending a QoS ≥ 1 publication to a peer until the peer accepts it, excluding spooled publications.',
      bounds: ACCEPT_BOUNDS,
      read: () => acceptLatency.read(),
    },
  ]
}

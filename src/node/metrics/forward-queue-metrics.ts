import { ACCEPT_BOUNDS } from '../../core/latency-histogram.ts'
import type { ForwardQueueStatus } from '../../../routing/forward/forwarder-stats.ts'
import type { PeerForwarder } from '../../../routing/forward/peer-forwarder.ts'
import type { SharedGroups } from '../../../routing/index/shared-groups.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { OfflineNodes } from '../offline-nodes.ts'

/** Metrics of the forward queues and outboxes for other nodes, and of their acceptance latency. */
export function forwardQueueMetrics(
  forwarder: PeerForwarder,
  shared: SharedGroups,
  away: OfflineNodes,
): Metric[] {
  const { stats, acceptLatency } = forwarder
  const sum = (of: (queue: ForwardQueueStatus) => number) => (): number =>
    forwarder.peers.queues().reduce((total, queue) => total + of(queue), 0)
  return [
    {
      name: 'forward_waiting',
      type: 'gauge',
      help: 'QoS ≥ 1 publications that other nodes have not accepted.',
      read: sum(({ waiting }) => waiting),
    },
    {
      name: 'forward_outbox_messages',
      type: 'gauge',
      help: 'Publications spooled to disk for lagging or offline nodes.',
      read: sum(({ outboxMessages }) => outboxMessages),
    },
    {
      name: 'forward_outbox_bytes',
      type: 'gauge',
      help: 'Bytes spooled to disk for lagging or offline nodes.',
      read: sum(({ outboxBytes }) => outboxBytes),
    },
    {
      name: 'forward_nodes_late',
      type: 'gauge',
      help: 'Lagging peers, whose QoS ≥ 1 messages currently go through an outbox on disk.',
      read: sum(({ presence, isThroughOutbox }) => (presence === 'member' && isThroughOutbox ? 1 : 0)),
    },
    {
      name: 'forward_nodes_away',
      type: 'gauge',
      help: 'Offline nodes for which messages are spooled.',
      read: sum(({ presence }) => (presence === 'away' ? 1 : 0)),
    },
    {
      name: 'forward_nodes_away_unknown',
      type: 'gauge',
      help: 'Offline nodes for which all QoS ≥ 1 messages are spooled because their subscriptions are unknown.',
      read: () => away.unknown.length,
    },
    {
      name: 'forward_nodes_full',
      type: 'gauge',
      help: 'Peers whose forward queue is full; clients that publish to them at QoS ≥ 1 are paused (backpressure).',
      read: sum(({ isFull }) => (isFull ? 1 : 0)),
    },
    {
      name: 'forward_held_back_total',
      type: 'counter',
      help: 'Publications added to a full forward queue, which paused their publishers.',
      read: () => stats.heldBack,
    },
    {
      name: 'forward_lateness_total',
      type: 'counter',
      help: 'Times a member accepted nothing for routing.acceptTimeoutMs.',
      read: () => stats.lateness,
    },
    {
      name: 'forward_debts_taken_total',
      type: 'counter',
      help: 'Pending forwards taken over from the outboxes of other nodes when their publisher’s session migrated here.',
      read: () => stats.pendingForwardsAdopted,
    },
    {
      name: 'forward_debts_left_total',
      type: 'counter',
      help: 'Sessions that migrated away with too many pending forwards to transfer; their clients’ next publications may overtake those.',
      read: () => stats.pendingForwardsSkipped,
    },
    {
      name: 'forward_stored_total',
      type: 'counter',
      help: 'Publications spooled to an outbox.',
      read: () => stats.stored,
    },
    {
      name: 'routing_shared_local_total',
      type: 'counter',
      help: 'Shared-subscription messages delivered to group members on this node.',
      read: () => shared.stats.local,
    },
    {
      name: 'routing_shared_forwarded_total',
      type: 'counter',
      help: 'Shared-subscription messages forwarded to a group member on another node.',
      read: () => shared.stats.forwarded,
    },
    {
      name: 'routing_shared_redispatched_total',
      type: 'counter',
      help:
        'Shared-subscription messages redispatched to another member because the first node had no available member or failed, or ' +
        'because the member’s session ended before acknowledging them.',
      read: () => shared.stats.redispatched,
    },
    {
      name: 'routing_shared_refused_total',
      type: 'counter',
      help: 'Messages returned to the sender because no shared-subscription member on this node could take them, or a durable queue was full.',
      read: () => forwarder.receiverStats.refused,
    },
    {
      name: 'forward_waiting_max',
      type: 'gauge',
      help: 'Unaccepted QoS ≥ 1 publications in the longest forward queue.',
      read: () => forwarder.peers.queues().reduce((most, { waiting }) => Math.max(most, waiting), 0),
    },
    {
      name: 'forward_accept_seconds',
      type: 'histogram',
      help: 'Seconds from sending a QoS ≥ 1 publication to a peer until the peer accepts it, excluding spooled publications.',
      bounds: ACCEPT_BOUNDS,
      read: () => acceptLatency.read(),
    },
  ]
}

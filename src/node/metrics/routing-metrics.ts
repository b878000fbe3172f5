import type { Metric } from '../../../core/ports/operator/node-status.ts'
import type { CoreParts } from '../assembly/mqtt-parts.ts'
import { counter } from '../../../core/metric-builders.ts'

/** Metrics of routing destinations, unnecessary forwards, interest digests, offline nodes' interest and dropped messages. */
export function routingMetrics(broker: CoreParts): Metric[] {
  const { router, interest, forwarder } = broker
  const receiverStats = forwarder.receiver.stats
  const routed = (['nowhere', 'here', 'elsewhere', 'both'] as const).map(to =>
    counter(
      'routing_publications',
      'Publications from clients of this node, by known location of their non-shared subscribers: nowhere, here, elsewhere, both. ' +
        'Another worker of this node counts as elsewhere.',
      () => router.stats[to],
      { to },
    ),
  )
  const unmatched = (sender: string, read: () => number): Metric =>
    counter(
      'forward_unmatched',
      'Publications from other nodes that matched no subscriber here. sender="knows": Bloom filter false positives and ' +
        'recently removed filters. sender="waits": the sender does not know the subscriptions of this node yet.',
      read,
      { sender },
    )
  const digests = (verdict: string, read: () => number): Metric =>
    counter(
      'gossip_digests',
      'Interest digests from other nodes, by result of the comparison: agrees, behind (changes were lost; repaired), ' +
        'differs (checksum mismatch; repaired), unknown (nothing to compare with yet).',
      read,
      { verdict },
    )
  const offline = (['restored', 'taken', 'given', 'corrupt'] as const).map(way =>
    counter(
      'gossip_gone_interests',
      'Last known interests of offline nodes: restored (from disk), taken (from a peer), given (to a peer), corrupt (on disk; ' +
        'then fetched from a peer, or the node matches everything).',
      () => interest.offline.stats[way],
      { way },
    ),
  )
  return [
    ...routed,
    counter(
      'routing_cross_node_publications',
      'Publications from clients of this node that were forwarded to non-shared subscribers on other nodes. ' +
        'Forwards between the workers of one node do not count.',
      () => router.crossNodePublications,
    ),
    unmatched('knows', () => receiverStats.unmatched),
    unmatched('waits', () => receiverStats.unmatchedUnknown),
    digests('agrees', () => interest.stats.digestsAgreed),
    digests('behind', () => interest.stats.digestsBehind),
    digests('differs', () => interest.stats.digestsDiffered),
    digests('unknown', () => interest.stats.digestsUnknown),
    ...offline,
    ...dropMetrics(broker),
  ]
}

/**
 * Counters of dropped messages, labelled by cause. `session_full` and `expired` include durable queues and connectors.
 */
function dropMetrics({ mqtt, forwarder, sharedGroups, retainedReplication }: CoreParts): Metric[] {
  const { stats } = mqtt
  const dropped = (cause: string, read: () => number): Metric =>
    counter(
      'messages_dropped',
      'Messages dropped, by cause. slow_consumer: QoS 0 for a client that was not reading. session_full: the session queue was full. ' +
        'too_large: over the Maximum Packet Size of the client. expired: expired in a session queue. no_link: QoS 0 for a node ' +
        'with no link or a full forward queue. expired_between_nodes: expired on arrival from another node. outbox_full, ' +
        'outbox_expired: in the outbox for a lagging or offline node. node_forgotten: spooled for a node that was forgotten. ' +
        'group_empty: the shared subscription had no member left. payload_missing: no reachable node had the payload of a large ' +
        'retained message; counted once for all waiting subscribers. overtaken: a message for delivery at QoS 0 arrived from another ' +
        'node after a newer one. backlog_ended: queued when the session ended, or the queue was deleted or purged. denied: access ' +
        'was denied after the message had been accepted. damaged: lost to disk damage.',
      read,
      { cause },
    )
  return [
    dropped('slow_consumer', () => stats.droppedSlowConsumer),
    dropped('session_full', () => stats.droppedQueueFull),
    dropped('too_large', () => stats.droppedTooLarge),
    dropped('expired', () => stats.droppedExpired),
    dropped('backlog_ended', () => stats.droppedWithBacklog),
    dropped('denied', () => stats.droppedDenied),
    dropped('damaged', () => stats.droppedDamaged),
    dropped('no_link', () => forwarder.stats.dropped),
    dropped('expired_between_nodes', () => forwarder.receiver.stats.expired),
    dropped('overtaken', () => forwarder.receiver.stats.overtaken + stats.droppedOutdated),
    dropped('outbox_full', () => forwarder.stats.outboxDropped),
    dropped('outbox_expired', () => forwarder.stats.outboxExpired),
    dropped('node_forgotten', () => forwarder.stats.abandoned),
    dropped('group_empty', () => sharedGroups.stats.nobody),
    dropped('payload_missing', () => retainedReplication.placement.fetches.stats.undelivered),
  ]
}

import { STORE_CALL_BOUNDS } from '../../../core/latency-histogram.ts'
import { PROPAGATION_BOUNDS } from '../../../gossip/interest-stats.ts'
import { endCauses } from '../../../core/logging/connection-end-log.ts'
import { limits } from '../../../core/limits.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { earlyEndCauses } from '../../mqtt/session/abandoned/abandoned-sessions.ts'
import type { CoreParts } from '../assembly/mqtt-parts.ts'
import { claimMetrics } from './claim-metrics.ts'
import { forwardQueueMetrics } from './forward-queue-metrics.ts'
import { counter, counters, gauge } from '../../../core/metric-builders.ts'
import { modeMetrics } from './mode-metrics.ts'
import { peerLeaseMetrics } from './peer-lease-metrics.ts'
import { retainedMetrics } from './retained-metrics.ts'
import { routingMetrics } from './routing-metrics.ts'

/** Returns the MQTT, routing and coordination metrics. Adapters add theirs through `BrokerPorts.portMetrics`. */
export function nodeMetrics(broker: CoreParts, unlinkedCount: () => number): Metric[] {
  const { mqtt, localIndex, remoteIndex, coordinator, interest, forwarder, localRouter } = broker
  const { stats, sessions, ended } = mqtt
  return [
    gauge('mqtt_connections', 'Open client connections.', () => sessions.connectionCount),
    gauge('mqtt_sessions', 'Sessions on this node, connected or offline.', () => sessions.held.clientCount),
    gauge(
      'mqtt_queued_messages',
      'QoS ≥ 1 messages queued in all sessions on this node, including those in flight.',
      () => stats.queued.messages,
    ),
    gauge(
      'mqtt_queued_bytes',
      'Bytes of queued messages, as counted for the queue limit: topic, payload, properties and 64 per message.',
      () => stats.queued.bytes,
    ),
    gauge(
      'mqtt_held_bytes',
      'Estimated memory of live messages that wait, for up to ten seconds, behind retained messages or older queued ones.',
      () => stats.heldBytes,
    ),
    ...counters(() => stats, {
      connectionsAccepted: ['mqtt_connections_accepted', 'Client connections accepted.'],
      connectionsClosed: ['mqtt_connections_closed', 'Client connections closed, by either side.'],
      connectsRefused: ['mqtt_connects_refused', 'Refused CONNECTs and rejected connections.'],
    }),
    ...endCauses.map(reason =>
      counter(
        'mqtt_connections_ended',
        'Client connections refused or ended involuntarily, by the same reasons as in the log.',
        () => ended.count(reason),
        { reason },
      ),
    ),
    ...counters(() => stats, {
      packetFaults: ['mqtt_packet_faults', 'Connections closed because of a bad packet.'],
      publishesReceived: ['mqtt_publishes_received', 'PUBLISH packets from clients.'],
    }),
    counter(
      'mqtt_publishers_held',
      'Times a publisher on any node was paused because a subscriber on this node had reached its session queue limit.',
      () => mqtt.slow.heldTotal,
    ),
    ...counters(() => stats, {
      publishesSent: [
        'mqtt_publishes_sent',
        'PUBLISH packets to clients. A message of a durable queue or connector counts on the node that owns its partition, when that node dispatches it; retries and stream reads do not count.',
      ],
      bytesReceived: ['mqtt_received_bytes', 'Bytes from clients.'],
      bytesSent: ['mqtt_sent_bytes', 'Bytes to clients.'],
      sessionsTakenOver: [
        'mqtt_sessions_taken_over',
        'Connections ended by a session takeover on this or another node.',
      ],
      detachedInputsDiscarded: [
        'mqtt_takeover_backlogs_discarded',
        'Closed connections whose QoS 0 messages were discarded while they waited for authorization, a hook or a lookup.',
      ],
      sessionsExpired: ['mqtt_sessions_expired', 'Sessions ended by their expiry interval.'],
    }),
    ...earlyEndCauses.map(cause =>
      counter(
        'mqtt_sessions_ended_early',
        'Sessions that were ended after over seven days offline, because this node, etcd or their tenant ran out of room.',
        () => sessions.abandoned.ended[cause],
        { cause },
      ),
    ),
    gauge(
      'mqtt_ended_sessions_messages',
      'Orphaned shared-subscription messages of ended sessions that have not reached another group member yet.',
      () => sessions.orphans.count,
    ),
    counter('mqtt_wills_published', 'Will messages published.', () => stats.willsPublished),
    counter(
      'mqtt_wills_superseded',
      'Retained wills that were not delivered, because their client had already published a newer message to the topic.',
      () => stats.willsSuperseded + forwarder.receiver.stats.willsSuperseded,
    ),
    ...counters(() => stats, {
      tailsLate: [
        'mqtt_session_tails_late',
        'Sessions that migrated here and whose old owner did not complete the migration tail in time.',
      ],
      subscriptionsOverQuota: [
        'mqtt_subscriptions_refused',
        'Subscriptions refused at sessions.subscriptionsMax, sessions.wildcardLevelsMax or the share of a tenant.',
      ],
      publishersSlowed: [
        'mqtt_publishers_slowed',
        'Times a client was throttled by the rate limits limits.publishesPerSecond or limits.publishBytesPerSecond.',
      ],
      publishesOverLimit: [
        'mqtt_publishes_over_limit',
        'PUBLISH packets refused with 0x97 Quota exceeded, or dropped at QoS 0, because the client exceeded a publish rate limit.',
      ],
      publishesAbandoned: [
        'mqtt_publishes_abandoned',
        'Messages of MQTT 3 clients that became dead letters, because a hook or rule failed at every attempt, or their queue or delay connector was missing or too small.',
      ],
      publishesUnqueued: [
        'mqtt_publishes_unqueued',
        'PUBLISH packets addressed to a durable queue that were refused because it was full (0x97) or not declared (0x90).',
      ],
      publishesNoSpace: [
        'mqtt_publishes_no_space',
        'QoS 1 and 2 messages refused because a backlog was at its share of the disk, or this node or a peer was low on disk space or memory.',
      ],
      publishesDenied: [
        'mqtt_publishes_denied',
        'PUBLISH packets and wills denied by the ACL or the authorization service.',
      ],
      authorizationChecks: [
        'mqtt_authorization_checks',
        'Publishes, subscriptions and wills that needed the authorization service, because no decision was cached.',
      ],
      authorizationFailures: [
        'mqtt_authorization_failures',
        'Checks for which the authorization service gave no decision. Each closes a connection.',
      ],
      droppedDenied: [
        'mqtt_dropped_denied',
        'Queued messages dropped because the ACL no longer allows their client to read them.',
      ],
      subacksUnsettled: [
        'mqtt_subacks_unsettled',
        'SUBACKs sent at the settled barrier before every linked node had confirmed the subscription.',
      ],
    }),
    gauge(
      'routing_local_subscriptions',
      'Subscriptions of clients of this node.',
      () => localIndex.subscriptionCount,
    ),
    gauge(
      'routing_shared_unevenness',
      'Highest imbalance among the shared subscriptions on this node: the busiest local member’s share of recent messages, divided by ' +
        'an even share among the available members. 1 is even; the number of members means that one gets everything, as with the ' +
        `sticky strategy and one publisher. Uses up to ${limits.sharedTallyPerMemberMax} messages per member since the last membership change, and needs two ` +
        `available members and ${limits.sharedTallyPerMemberMin} messages for each; 0 if no subscription qualifies.`,
      () => localIndex.sharedUnevenness(),
    ),
    gauge('routing_local_filters', 'Distinct filters of clients of this node.', () => localIndex.filterCount),
    gauge('routing_remote_filters', 'Filters of other nodes known to this node.', () =>
      interest.status().reduce((sum, { filters }) => sum + filters, 0),
    ),
    gauge(
      'cluster_members',
      'Live members of the cluster, this node included.',
      () => coordinator.members.length,
    ),
    gauge('cluster_suspended', '1 while this node is suspended because it cannot renew its lease.', () =>
      coordinator.presence.hasLostLease ? 1 : 0,
    ),
    gauge(
      'cluster_promised',
      '1 while this node has no lease and runs on peer leases from all other members.',
      () => (coordinator.presence.isOnPeerLeases ? 1 : 0),
    ),
    gauge('cluster_links_missing', 'Members this node has no link with.', unlinkedCount),
    ...claimMetrics(coordinator.ownership.claims.stats),
    ...peerLeaseMetrics(coordinator.peerLeases.stats),
    ...modeMetrics(coordinator, interest),
    counter(
      'session_asks',
      'Session requests sent to the owning node.',
      () => coordinator.ownership.transfer.asks.asked,
    ),
    ...(['consent', 'retry', 'unreachable'] as const).map(answer =>
      counter(
        'session_ask_answers',
        'Outcomes of session requests; unreachable means no link or no response.',
        () => coordinator.ownership.transfer.asks[answer],
        { answer },
      ),
    ),
    {
      type: 'histogram',
      name: 'session_takeover_seconds',
      help: 'Seconds from requesting a session from its owner until it was claimed here.',
      bounds: STORE_CALL_BOUNDS,
      read: () => coordinator.ownership.claims.stats.takeovers.read(),
    },
    counter(
      'session_channel_flooded',
      'Links closed because a member exceeded the rate limit for session frames.',
      () => coordinator.channel.flooded,
    ),
    counter(
      'session_handoffs',
      'Session requests made through the coordination store because there was no link to the owner.',
      () => coordinator.ownership.handoff.stats.asked,
    ),
    ...(['consent', 'moved', 'retry', 'confirm', 'refused', 'unanswered'] as const).map(answer =>
      counter(
        'session_handoff_answers',
        'Outcomes of session requests made through the coordination store; moved: a third node took the session as an intermediary; refused: no third node could.',
        () => coordinator.ownership.handoff.stats[answer],
        { answer },
      ),
    ),
    gauge(
      'cluster_retired_members',
      'Retired member ids that every node still tracks, for coordination.memberHorizonMs.',
      () => coordinator.knownNodes.retired.size,
    ),
    ...counters(() => coordinator.leadership.stats, {
      terms: ['leader_terms', 'Leader terms seen by this node.'],
      termsWon: ['leader_terms_won', 'Leader terms won by this node.'],
    }),
    gauge('leader_is_self', '1 while this node leads the cluster.', () =>
      coordinator.leadership.isLeading ? 1 : 0,
    ),
    gauge(
      'leader_term_age_ms',
      'Milliseconds since this node learned of the current leader; 0 if there is none.',
      () => coordinator.leadership.termAgeMs,
    ),
    counter(
      'leader_campaigns_failed',
      'Attempts to become leader that the coordination store did not answer.',
      () => coordinator.leadership.stats.campaignsFailed,
    ),
    ...counters(() => coordinator.duties.stats, {
      sessionsEnded: ['leader_sessions_ended', 'Sessions of dead nodes ended by this node as leader.'],
      published: [
        'leader_wills_published',
        'Wills of dead nodes published by this node as leader, repeats included.',
      ],
      leftOut: [
        'leader_wills_lost',
        'Wills that were lost because a dead node of release 0.7.0 or earlier could not fit them in the coordination store.',
      ],
      keysDeleted: ['leader_keys_deleted', 'Left-over keys of dead nodes deleted by this node as leader.'],
      compactions: ['leader_compactions', 'Compactions of the coordination store by this node as leader.'],
      compactionsFailed: ['leader_compactions_failed', 'Compactions that failed.'],
    }),
    gauge(
      'cluster_peers_unsynchronized',
      'Peers whose interest is not known here.',
      () => interest.missing.length,
    ),
    ...counters(() => interest.stats, {
      deltasSent: ['gossip_deltas_sent', 'Interest delta messages published.'],
      deltasReceived: ['gossip_deltas_received', 'Interest delta messages of members received.'],
      changesApplied: ['gossip_changes_applied', 'Subscription changes of other nodes applied.'],
      gaps: ['gossip_gaps', 'Interest deltas that arrived while an earlier one was missing.'],
      deltasStreamed: ['gossip_deltas_streamed', 'Interest delta messages sent to a peer by stream.'],
      deltasRelayed: [
        'gossip_deltas_relayed',
        'Interest delta messages sent to a peer through relaying workers.',
      ],
      relayRetries: [
        'gossip_relay_retries',
        'Relayed deltas that were not acknowledged in time and were sent again directly.',
      ],
      repairsSent: [
        'gossip_repairs_sent',
        'Interest repairs sent to peers, including initial synchronization.',
      ],
      repairBytesSent: ['gossip_repair_bytes_sent', 'Bytes of repairs sent.'],
      repairsReceived: [
        'gossip_repairs_received',
        'Interest repairs received and verified, including initial synchronization.',
      ],
      segmentsReceived: ['gossip_segments_received', 'Segments of bloom filters received in repairs.'],
      flooded: [
        'gossip_flooded',
        'Interest messages dropped because a member exceeded the rate limit; its link is closed.',
      ],
    }),
    {
      type: 'histogram',
      name: 'gossip_spread_seconds',
      help: 'Seconds from the first change of a batch of subscription changes until every member had applied it.',
      bounds: PROPAGATION_BOUNDS,
      read: () => interest.stats.spread.read(),
    },
    gauge(
      'gossip_spread_seconds_max',
      'Longest time, in seconds, until every member had applied a batch of subscription changes.',
      () => interest.stats.spreadMaxMs / 1000,
    ),
    ...counters(() => interest.stats, {
      barriersReached: [
        'routing_barriers_reached',
        'Subscription barriers reached: other nodes applied the subscription in time.',
      ],
      barriersTimedOut: [
        'routing_barriers_timed_out',
        'Subscription barriers that timed out before other nodes had applied the subscription.',
      ],
    }),
    counter(
      'routing_matches_cut',
      'Topic matches that hit the limit on searching the wildcards of other nodes.',
      () => remoteIndex.cutMatches,
    ),
    gauge(
      'routing_remote_table_bytes',
      "Bytes of the tables of other nodes' exact filters, apart from those borrowed from another worker.",
      () => remoteIndex.tableBytes,
    ),
    gauge(
      'routing_borrowed_filters',
      'Members whose Bloom filter this worker reads from memory that another worker writes.',
      () => interest.sharing?.borrower.loanCount ?? 0,
    ),
    ...counters(() => interest.stats, {
      deltasCovered: [
        'gossip_deltas_covered',
        'Batches of subscription changes that this worker applied and acknowledged for another worker, counted once for each.',
      ],
      repairs: [
        'gossip_repairs',
        "Times a peer's interest was pulled because changes were lost, checksums differed or the peer rebuilt its Bloom filter.",
      ],
      rejected: ['gossip_rejected', 'Interest messages rejected as malformed or inconsistent.'],
      ignored: ['gossip_ignored', 'Interest messages of nodes that are not members.'],
    }),
    counter(
      'forward_sent',
      'Publications sent to other nodes, resends included.',
      () => forwarder.stats.sent,
    ),
    ...counters(() => forwarder.receiver.stats, {
      received: ['forward_received', 'Publications received from other nodes, without duplicates.'],
      duplicates: ['forward_duplicates', 'Publications received again after a reconnect, ignored.'],
    }),
    counter('forward_rejected', 'Malformed forward frames.', () => forwarder.stats.rejected),
    counter(
      'forward_duplicate_ids',
      'Duplicate publications discarded because the same message had arrived by another path.',
      () => localRouter.stats.duplicateIds,
    ),
    gauge(
      'forward_incarnations',
      'Incarnations whose message ids are remembered for deduplication. Beyond 1,280, the least recently active one is forgotten.',
      () => localRouter.seen.incarnationCount,
    ),
    ...forwardQueueMetrics(forwarder, broker.sharedGroups, broker.offlineNodes),
    ...retainedMetrics(broker),
    ...routingMetrics(broker),
  ]
}

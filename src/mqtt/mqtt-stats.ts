import type { DiscardReason } from '../../core/losses/discard-reasons.ts'

/** Counters since the node started, and current queue totals. Most are exported as metrics or under `$SYS/broker/…`. */
export type MqttStats = ReturnType<typeof newMqttStats>

export function newMqttStats() {
  return {
    connectionsAccepted: 0,
    connectionsClosed: 0,
    connectsRefused: 0,
    connectsReceived: 0,
    packetFaults: 0,
    packetsReceived: 0,
    /** Packets sent, except PUBLISH, DISCONNECT and a refusing CONNACK. Subscription summaries published to cluster links do count. */
    answersSent: 0,
    publishesReceived: 0,
    /**
     * PUBLISH packets to clients. A durable queue's message counts when it enters the dispatcher; retries and stream reads do not count.
     */
    publishesSent: 0,
    payloadBytesReceived: 0,
    payloadBytesSent: 0,
    bytesReceived: 0,
    bytesSent: 0,
    droppedSlowConsumer: 0,
    droppedQueueFull: 0,
    droppedTooLarge: 0,
    droppedExpired: 0,
    /** Messages that were queued when their session or queue ended, or was purged. */
    droppedWithBacklog: 0,
    droppedDamaged: 0,
    /** Retained writes that a client did not get at QoS 0, because a newer one had arrived first. */
    droppedOutdated: 0,
    sessionsTakenOver: 0,
    /** Closed connections whose waiting messages were given up; see `DetachedInput`. */
    detachedInputsDiscarded: 0,
    sessionsExpired: 0,
    willsPublished: 0,
    /** Late wills that were not published, because their client had already replaced them. */
    willsSuperseded: 0,
    /** Times that a migrated session stopped waiting for a previous owner's messages, so that order is not guaranteed. */
    tailsLate: 0,
    retainedRefused: 0,
    /** Stored retained writes that were sent to a client again, because it had received an older one last. */
    retainedRepeated: 0,
    /** Estimated memory of the live messages that wait for a retained replay or, at QoS 0, for queued messages. */
    heldBytes: 0,
    /** Retained messages from peers or linked clusters, rejected because their stamp is too far ahead of this node's clock. */
    retainedFromFuture: 0,
    /** SUBACKs at barrier level `settled` that were sent before every linked node had applied the subscription. */
    subacksUnsettled: 0,
    /**
     * Filters refused by the built-in limit per SUBSCRIBE or, except for queue filters, by the session's subscription or wildcard limit.
     */
    subscriptionsOverQuota: 0,
    /** Times that a client was throttled for exceeding its publish rate limit. */
    publishersSlowed: 0,
    /** PUBLISH packets refused or dropped for exceeding the publish rate limit. */
    publishesOverLimit: 0,
    /** Messages to a durable queue's topic that were refused because the queue was full or did not exist. */
    publishesUnqueued: 0,
    /** Messages of MQTT 3 clients that became dead letters; see `FailedPublishes`. */
    publishesAbandoned: 0,
    /** Messages refused because the node was low on disk or memory. */
    publishesNoSpace: 0,
    /** PUBLISH packets to reserved `$SYS` topics or denied by the ACL, and wills that it denies at CONNECT or when they are due. */
    publishesDenied: 0,
    /** Publishes, subscriptions and wills about which the authorization service was asked, because no decision was cached. */
    authorizationChecks: 0,
    authorizationFailures: 0,
    /** Queued messages dropped because the ACL no longer lets their client read them. */
    droppedDenied: 0,
    /** QoS ≥ 1 messages queued for all sessions, including those in flight. */
    queued: { messages: 0, bytes: 0, inflightBytes: 0 },
  }
}

const DISCARD_COUNTERS: Record<DiscardReason, (keyof MqttStats & `dropped${string}`) | undefined> = {
  expired: 'droppedExpired',
  full: 'droppedQueueFull',
  trimmed: 'droppedQueueFull',
  'too-large': 'droppedTooLarge',
  'too-slow': 'droppedSlowConsumer',
  denied: 'droppedDenied',
  outdated: 'droppedOutdated',
  offline: undefined,
  'session-closed': 'droppedWithBacklog',
  'session-expired': 'droppedWithBacklog',
  'session-replaced': 'droppedWithBacklog',
  'session-evicted': 'droppedWithBacklog',
  deleted: 'droppedWithBacklog',
  purged: 'droppedWithBacklog',
  damaged: 'droppedDamaged',
  // The connectors and the routing core count these.
  excluded: undefined,
  'group-empty': undefined,
  'node-forgotten': undefined,
}

export function countDiscards(stats: MqttStats, reason: DiscardReason, count: number): void {
  const counter = DISCARD_COUNTERS[reason]
  if (counter !== undefined) stats[counter] += count
}

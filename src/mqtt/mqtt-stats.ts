import type { QueueTotals } from './session/delivery-queue.ts'

/** Counters since the node started, and current queue totals. Most are exported as metrics or under `$SYS/broker/…`. */
export interface MqttStats {
  connectionsAccepted: number
  connectionsClosed: number
  connectsRefused: number
  connectsReceived: number
  packetFaults: number
  packetsReceived: number
  /** Packets sent, except PUBLISH, DISCONNECT and a refusing CONNACK. Subscription summaries published to cluster links do count. */
  answersSent: number
  publishesReceived: number
  /** PUBLISH packets to clients. A durable queue's message counts when it enters the dispatcher; retries and stream reads do not count. */
  publishesSent: number
  payloadBytesReceived: number
  payloadBytesSent: number
  bytesReceived: number
  bytesSent: number
  droppedSlowConsumer: number
  droppedQueueFull: number
  droppedTooLarge: number
  droppedExpired: number
  sessionsTakenOver: number
  /** Closed connections whose waiting messages were given up; see `DetachedInput`. */
  detachedInputsDiscarded: number
  sessionsExpired: number
  willsPublished: number
  /** Late wills that were not published, because their client had already replaced them. */
  willsSuperseded: number
  /** Times that a migrated session stopped waiting for a previous owner's messages, so that order is not guaranteed. */
  tailsLate: number
  retainedRefused: number
  /** Stored retained writes that were sent to a client again, because it had received an older one last. */
  retainedRepeated: number
  /** Estimated memory of the live messages that wait for a retained replay or, at QoS 0, for queued messages. */
  heldBytes: number
  /** Retained messages from peers or linked clusters, rejected because their stamp is too far ahead of this node's clock. */
  retainedFromFuture: number
  /** SUBSCRIBEs answered 0x80 because their barrier was not reached in time. */
  barriersMissed: number
  /** SUBACKs at barrier level `settled` that were sent before every linked node had applied the subscription. */
  subacksUnsettled: number
  /** Filters refused by the built-in limit per SUBSCRIBE or, except for queue filters, by the session's subscription or wildcard limit. */
  subscriptionsOverQuota: number
  /** Times that a client was throttled for exceeding its publish rate limit. */
  publishersSlowed: number
  /** PUBLISH packets refused or dropped for exceeding the publish rate limit. */
  publishesOverLimit: number
  /** Messages to a durable queue's topic that were refused because the queue was full or did not exist. */
  publishesUnqueued: number
  /** Messages refused because the node was low on disk or memory. */
  publishesNoSpace: number
  /** PUBLISH packets to reserved `$SYS` topics or denied by the ACL, and wills that it denies at CONNECT or when they are due. */
  publishesDenied: number
  /** Publishes, subscriptions and wills about which the authorization service was asked, because no decision was cached. */
  authorizationChecks: number
  authorizationFailures: number
  /** Queued messages dropped because the ACL no longer lets their client read them. */
  droppedDenied: number
  /** QoS ≥ 1 messages queued for all sessions, including those in flight. */
  readonly queued: QueueTotals
}

export function newMqttStats(): MqttStats {
  return {
    connectionsAccepted: 0,
    connectionsClosed: 0,
    connectsRefused: 0,
    connectsReceived: 0,
    packetFaults: 0,
    packetsReceived: 0,
    answersSent: 0,
    publishesReceived: 0,
    publishesSent: 0,
    payloadBytesReceived: 0,
    payloadBytesSent: 0,
    bytesReceived: 0,
    bytesSent: 0,
    droppedSlowConsumer: 0,
    droppedQueueFull: 0,
    droppedTooLarge: 0,
    droppedExpired: 0,
    sessionsTakenOver: 0,
    detachedInputsDiscarded: 0,
    sessionsExpired: 0,
    willsPublished: 0,
    willsSuperseded: 0,
    tailsLate: 0,
    retainedRefused: 0,
    retainedRepeated: 0,
    heldBytes: 0,
    retainedFromFuture: 0,
    barriersMissed: 0,
    subacksUnsettled: 0,
    subscriptionsOverQuota: 0,
    publishersSlowed: 0,
    publishesOverLimit: 0,
    publishesUnqueued: 0,
    publishesNoSpace: 0,
    publishesDenied: 0,
    authorizationChecks: 0,
    authorizationFailures: 0,
    droppedDenied: 0,
    queued: { messages: 0, bytes: 0, inflightBytes: 0 },
  }
}

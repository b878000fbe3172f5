import type { ConnectionEndLog } from '../../core/logging/connection-end-log.ts'
import type { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { BanCandidate } from '../../core/ports/operator/bans.ts'
import type { ClientEvents } from '../../core/ports/operator/client-events.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import type { LoadShedding } from '../../core/ports/load-shedding.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { ClientId } from '../../core/ids.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Capacity } from '../../core/ports/capacity.ts'
import type {
  Forwarder,
  InterestListener,
  LocalIndex,
  PublishRouter,
  RouteBarrier,
} from '../../core/ports/routing.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import type { SessionOwnership } from '../../core/ports/session-ownership.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { BarrierLevel } from './connection/barrier-level.ts'
import type { BufferPool } from './connection/buffer-pool.ts'
import type { ConnectMemory } from './connection/connect-memory.ts'
import type { QueueTotals } from './session/delivery-queue.ts'
import type { QueueReader } from './session/queue-reader.ts'
import type { OutputScheduler } from './connection/output-scheduler.ts'
import type { SlowSubscribers } from './session/slow-subscribers.ts'
import type { PublishDecoder } from './wire/publish-decoder.ts'
import type { PublishEncoder } from './wire/publish-encoder.ts'

/** MQTT settings. See the configuration reference for units and defaults. */
export interface MqttOptions {
  /** Longest keep alive interval of MQTT 5 clients, in seconds; 0 lets the client decide. */
  readonly keepAliveMax: number
  readonly packetBytesMax: number
  readonly topicLevelsMax: number
  readonly receiveMax: number
  /** Number of topic aliases a client may use; 0 disables them. */
  readonly topicAliasMax: number
  /** True if clients may connect unauthenticated (with credentials configured, only without a user name). A listener may override it. */
  readonly anonymous: boolean
  /** True to refuse a subscription if its filter is known to match no topic that the client may read (`SessionRights.mayReadSome`). */
  readonly refuseUnreadable?: boolean | undefined
  readonly retainAvailable: boolean
  readonly wildcardAvailable: boolean
  readonly sharedAvailable: boolean
  /** Prefix of the Response Information for clients that request it; empty to send none. */
  readonly responseTopicPrefix: string
  readonly connectionsMax: number
  /** Longest session expiry interval in seconds. */
  readonly expiryIntervalMax: number
  /** Server Reference sent to MQTT 5 clients while the node drains, and to those that a rebalance disconnects; undefined to send none. */
  readonly serverReference?: string | undefined
  /** True if the redirect of a drain is permanent (0x9D Server moved). */
  readonly serverMoved?: boolean | undefined
  /** Limit on the messages in a client's queue; Infinity means none. It may be exceeded during backpressure (`SlowSubscribers`). */
  readonly queueMessagesMax: number
  readonly queueBytesMax: number
  /** Messages, and KiB, that wait in memory for a journaled session before later ones stay on disk only; see `DeliveryQueue.window`. */
  readonly queueWindow: number
  /** Which message a full session queue drops: the incoming one or the oldest waiting one. If none is waiting, it is the incoming one. */
  readonly queueDrop: 'newest' | 'oldest'
  readonly retainedMessagesMax: number
  readonly retainedBytesMax: number
  readonly retainedTombstoneTtlMs: number
  readonly inflightMax: number
  /** Maximum number of subscriptions per session. */
  readonly subscriptionsMax: number
  /** Limit on the levels from the first `+` onwards, summed over a session's filters other than queue filters. */
  readonly wildcardLevelsMax: number
  /** Interval between updates of `$SYS/broker/…`; 0 disables them. */
  readonly sysIntervalMs: number
  /** True to publish client presence under `$SYS/brokers/…`. */
  readonly presenceEvents?: boolean | undefined
  /** If the node stays suspended for this long, connections whose input is paused are closed. */
  readonly suspendHoldMs: number
  /** How far a subscription must propagate before SUBACK, unless the SUBSCRIBE overrides it. Queue subscriptions do not wait. */
  readonly subackBarrier: BarrierLevel
  /** Timeout of `quorum` and `all` barriers, after which SUBACK carries 0x80 and the subscription is rolled back. */
  readonly barrierTimeoutMs: number
  /** Absent means no per-client limits. */
  readonly limits?: ClientLimits
}

/**
 * The configuration section `limits`; 0 means no limit. Exception: if `clientConnectsPerMinute` is 0, a built-in limit bans flapping
 * clients. A `flappingBanMs` of 0 disables the ban in either case.
 */
export interface ClientLimits {
  readonly publishesPerSecond: number
  readonly publishBytesPerSecond: number
  readonly publishExcess: 'wait' | 'refuse'
  readonly userConnectionsMax: number
  readonly userConnectsPerSecond: number
  readonly addressConnectionsMax: number
  readonly addressConnectsPerSecond: number
  readonly clientConnectsPerMinute: number
  readonly flappingBanMs: number
}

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
  sessionsExpired: number
  willsPublished: number
  /** Times that a migrated session stopped waiting for a previous owner's messages, so that order is not guaranteed. */
  tailsLate: number
  retainedRefused: number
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
  /** PUBLISH packets to reserved `$SYS` topics or denied by the ACL, and wills that it denies at CONNECT or when they are due. */
  publishesDenied: number
  /** Queued messages dropped because the ACL no longer lets their client read them. */
  droppedDenied: number
  /** QoS ≥ 1 messages queued for all sessions, including those in flight. */
  readonly queued: QueueTotals
}

/** Holds the current access policy. Changed only by `MqttBroker.setAccess`, which rechecks every client. */
export interface CurrentAccess {
  policy: AccessPolicy
}

/** Services shared across a node's MQTT layer. Components `Pick` the ones they use. */
export interface MqttServices {
  readonly options: MqttOptions
  readonly clock: Clock
  readonly timeline: Pick<Timeline, 'now' | 'downtimeMs' | 'wallAt' | 'pastAt'>
  readonly random: Random
  readonly logger: Logger
  readonly room: Capacity
  readonly shedding?: Pick<LoadShedding, 'admitsConnect'> | undefined
  readonly ownership: SessionOwnership
  readonly journal: SessionJournal
  readonly index: LocalIndex
  readonly interest: InterestListener
  readonly barrier: RouteBarrier
  readonly router: PublishRouter
  readonly forwarder: Pick<Forwarder, 'pendingForwardsOf' | 'whenFlushed'>
  /** Checks clients against the operator's bans; if absent, no client is banned. */
  readonly bans?: { isBanned(client: BanCandidate): boolean }
  readonly access: CurrentAccess
  /** True if every member can read a will record that includes its client's identity. */
  readonly storesWillIdentity?: (() => boolean) | undefined
  readonly scheduler: OutputScheduler
  readonly pool: BufferPool
  readonly connectMemory: ConnectMemory
  readonly decoder: PublishDecoder
  readonly encoder: PublishEncoder
  readonly stats: MqttStats
  readonly slow: SlowSubscribers
  readonly ended: ConnectionEndLog
  /** Absent if nothing consumes client events. */
  readonly events?: ClientEvents | undefined
  readonly reader: QueueReader
  /** The part of `QueuePort` that is told when a consumer connects, disconnects or changes its subscriptions, or a session is lost. */
  readonly queues?:
    { subscriptionsChanged(clientId: ClientId): void; disown(clientId: ClientId): boolean } | undefined
  /** Throttled log of the clients that hit their subscription quota. */
  readonly overQuota: Pick<ThrottledLog, 'note'>
  /** Throttled log of the clients that exceed their publish rate limit. */
  readonly overRateLimit: Pick<ThrottledLog, 'note'>
}

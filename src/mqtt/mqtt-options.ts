import type { QoS } from '../../core/qos.ts'
import type { BarrierLevel } from './connection/barrier-level.ts'

/** MQTT settings. See the configuration reference for units and defaults. */
export interface MqttOptions {
  /** Longest keep alive interval of MQTT 5 clients, in seconds; 0 lets the client decide. */
  readonly keepAliveMax: number
  readonly packetBytesMax: number
  readonly topicLevelsMax: number
  /** See control-characters.ts. */
  readonly allowControlCharacters?: boolean
  readonly receiveMax: number
  /** Number of topic aliases a client may use; 0 disables them. */
  readonly topicAliasMax: number
  /** True if clients may connect unauthenticated (with credentials configured, only without a user name). A listener may override it. */
  readonly anonymous: boolean
  /** True to refuse a subscription if its filter is known to match no topic that the client may read (`SessionRights.mayReadSome`). */
  readonly refuseUnreadable?: boolean | undefined
  /** Default: `refuse`. */
  readonly onDeniedWill?: 'refuse' | 'drop'
  /** See unsupported-prefixes.ts. Default: `refuse`. */
  readonly onUnsupportedPrefix?: 'refuse' | 'accept'
  readonly retainAvailable: boolean
  readonly wildcardAvailable: boolean
  readonly sharedAvailable: boolean
  /** Whether a client gets one copy of a message for all its matching subscriptions, or one for each identifier (the default). */
  readonly overlappingSubscriptions?: 'merged' | 'separate'
  /** Prefix of the Response Information for clients that request it; empty to send none. */
  readonly responseTopicPrefix: string
  readonly connectionsMax: number
  /** Whether a client is sent the reason code for a temporary condition; see `closesSilently`. */
  readonly onUnavailable: 'close' | 'refuse'
  /** Longest session expiry interval in seconds. With Infinity, a shortage ends abandoned sessions instead (PROTOCOL 7.6). */
  readonly expiryIntervalMax: number
  /** Server Reference sent to MQTT 5 clients while the node drains, and to those that a rebalance disconnects; undefined to send none. */
  readonly serverReference?: string | undefined
  /** True if the redirect of a drain is permanent (0x9D Server moved). */
  readonly serverMoved?: boolean | undefined
  /** Limit on the messages in a client's queue; Infinity means none. It may be exceeded during backpressure (`SlowSubscribers`). */
  readonly queueMessagesMax: number
  readonly queueBytesMax: number
  /**
   * True if the operator has set no limit in bytes. A stored session may then grow to its share of the disk, and `queueBytesMax` limits
   * only what waits in memory.
   */
  readonly sharesDisk?: boolean
  /** Messages, and KiB, that wait in memory for a journaled session before later ones stay on disk only; see `DeliveryQueue.window`. */
  readonly queueWindow: number
  /** Which message a full session queue drops: the incoming one or the oldest waiting one. If none is waiting, it is the incoming one. */
  readonly queueDrop: 'newest' | 'oldest'
  readonly retainedMessagesMax: number
  readonly retainedBytesMax: number
  /** Replaces `limits.retainedReadBytesMax`, which a small heap cannot hold. */
  readonly retainedReadBytesMax?: number
  readonly retainedTombstoneTtlMs: number
  /** Replaces `limits.retainedTombstoneBytesMax`. Only the simulator and tests set it. */
  readonly retainedTombstoneBytesMax?: number | undefined
  /** The in-flight window of a client that announces no Receive Maximum. */
  readonly inflightMax: number
  /** The highest Receive Maximum that is honoured. Default: `inflightMax`. */
  readonly requestedInflightMax?: number
  /** Maximum number of subscriptions per session. */
  readonly subscriptionsMax: number
  /** Limit on the levels from the first `+` onwards, summed over a session's filters other than queue filters. */
  readonly wildcardLevelsMax: number
  /** Subscriptions that every network client gets when it connects. For their filters, see `fillTemplate`. */
  readonly autoSubscribe?: readonly { readonly filter: string; readonly qos: QoS }[]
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
  /** Stored sessions that a starting node verifies per step; see `DeferredVerification`. Only the simulator sets it. */
  readonly verificationStep?: number | undefined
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

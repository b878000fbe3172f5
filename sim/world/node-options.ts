import type { SharedStrategy } from '../../routing/index/shared-tickets.ts'
import type { BrokerOptions } from '../../src/node/broker-ports.ts'
import type { BacklogFloors } from '../../core/disk-share.ts'
import { limits } from '../../core/limits.ts'
import type { NodeId } from '../../core/ids.ts'
import type { SubscriptionMode } from '../../core/ports/subscription-mode.ts'

/** The value of `sessions.failoverAfterMs`: the lease TTL of a replicated node, and the silence after which its failover can begin. */
export const FAILOVER_AFTER_MS = 3000

/** The value of `coordination.leaseTtlMs`. */
export const LEASE_TTL_MS = 10_000

/** The value of `sessions.restartGraceMs`, short enough to expire within a simulated run. */
export const RESTART_GRACE_MS = 15_000

export type RetainedSettings = Partial<
  Pick<
    BrokerOptions['mqtt'],
    'retainedTombstoneTtlMs' | 'retainedTombstoneBytesMax' | 'retainedBytesMax' | 'retainedMessagesMax'
  >
> & {
  isIndexShared?: boolean
  /** The default of `retained.messagesMax` on the machines of some members. It replaces `retainedMessagesMax`. */
  messagesDefaults?: Readonly<Record<NodeId, number>>
}

export type AutoSubscribe = NonNullable<BrokerOptions['mqtt']['autoSubscribe']>

/** Removes the suffix that a member takes after a failover: `node-0.w1` for `node-0.w1.2`. */
export function withoutSuffix(name: NodeId): NodeId {
  return name.replace(/\.\d+$/, '')
}

/** The settings that differ between runs. */
interface NodeSettings {
  readonly mode: SubscriptionMode
  readonly presenceEvents: boolean
  readonly retained: RetainedSettings
  readonly verificationStep: number | undefined
  readonly autoSubscribe: AutoSubscribe
  readonly onUnavailable: 'close' | 'refuse'
  readonly sharedStrategy?: SharedStrategy | undefined
  readonly queueBytesMax?: number | undefined
  readonly backlogFloors?: BacklogFloors | undefined
  readonly alwaysRelays?: boolean
  readonly outboxMessagesMax?: number | undefined
  readonly memberHorizonMs?: number | undefined
  readonly onOwnerLost?: 'wait' | 'fresh' | undefined
}

/** Returns the options of a simulated broker. Unless the settings name a limit, its backlogs share the disk, as by default. */
export function nodeOptions(
  nodeId: NodeId,
  {
    mode,
    presenceEvents,
    retained,
    verificationStep,
    autoSubscribe,
    onUnavailable,
    alwaysRelays = false,
    sharedStrategy = 'round-robin',
    queueBytesMax,
    outboxMessagesMax = Infinity,
    backlogFloors,
    memberHorizonMs,
    onOwnerLost = 'wait',
  }: NodeSettings,
): BrokerOptions {
  const retainedMessagesDefault = retained.messagesDefaults?.[nodeId]
  return {
    nodeId,
    cluster: 'sim',
    version: '0.0.0-sim',
    dataDirId: `disk-of-${nodeId}`,
    coordination: {
      store: 'etcd',
      leaseTtlMs: LEASE_TTL_MS,
      renewIntervalMs: 2500,
      leaseMarginMs: 1500,
      failoverAfterMs: FAILOVER_AFTER_MS,
      onOwnerLost,
      memberHorizonMs,
    },
    routing: {
      mode,
      batchIntervalMs: 20,
      digestIntervalMs: 1000,
      alwaysRelays,
      sharedStrategy,
      verbatimWildcardsPerShapeMax: 0, // forces wildcard summaries, which small runs would otherwise never exercise
    },
    // Workers share an index of any size, because simulated workloads have few topics.
    retained: {
      digestIntervalMs: 5000,
      inlineBytesMax: 1024,
      sharedIndexMessagesMin: retained.isIndexShared === false ? undefined : 0,
      defaults: { retainedMessagesDefault },
    },
    forwarding: {
      acceptTimeoutMs: 1000,
      outboxMessagesMax,
      outboxBytesMax: Infinity,
      restartGraceMs: RESTART_GRACE_MS,
    },
    backlogFloors,
    mqtt: {
      keepAliveMax: 0,
      packetBytesMax: 1_048_576,
      topicLevelsMax: 128,
      receiveMax: 1024,
      connectionsMax: 1_000_000,
      expiryIntervalMax: Infinity,
      queueMessagesMax: Infinity,
      queueBytesMax: queueBytesMax ?? limits.unstoredSessionBytesMax,
      sharesDisk: queueBytesMax === undefined,
      queueDrop: 'newest',
      queueWindow: 4, // small, so that queued messages are read back from disk
      inflightMax: 32,
      requestedInflightMax: 1024,
      subscriptionsMax: 10_000,
      wildcardLevelsMax: 20_000,
      topicAliasMax: 16,
      anonymous: true,
      retainAvailable: true,
      wildcardAvailable: true,
      sharedAvailable: true,
      responseTopicPrefix: '',
      onUnavailable,
      retainedMessagesMax: 1_000_000,
      retainedBytesMax: 268_435_456,
      retainedTombstoneTtlMs: 86_400_000,
      ...retained,
      ...(retainedMessagesDefault !== undefined && { retainedMessagesMax: retainedMessagesDefault }),
      subackBarrier: 'settled',
      barrierTimeoutMs: 2000,
      sysIntervalMs: 0,
      presenceEvents,
      verificationStep,
      autoSubscribe,
      suspendHoldMs: 30_000,
    },
  }
}

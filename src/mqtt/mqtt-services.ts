import type { ConnectionEndLog } from '../../core/logging/connection-end-log.ts'
import type { BanCandidate } from '../../core/ports/operator/bans.ts'
import type { ClientEvents } from '../../core/ports/operator/client-events.ts'
import type { ReceiptSource } from '../../core/ports/operator/receipts.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import type { Admission } from '../../core/ports/admission.ts'
import type { CoordinationStoreStatus } from '../../core/ports/coordination-store.ts'
import type { DiskShare } from '../../core/disk-share.ts'
import type { ClientId } from '../../core/ids.ts'
import type { Discards } from '../../core/losses/discards.ts'
import type { Capacity } from '../../core/ports/capacity.ts'
import type {
  Forwarder,
  InterestListener,
  LocalDelivery,
  LocalIndex,
  PublishRouter,
  RouteBarrier,
} from '../../core/ports/routing.ts'
import type { CleanWillJournal } from '../../core/ports/storage/clean-will-journal.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import type { SessionOwnership } from '../../core/ports/session-ownership.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { BufferPool } from './connection/buffer-pool.ts'
import type { ConnectMemory } from './connection/connect-memory.ts'
import type { QueueTrimmer } from './session/queue-trimmer.ts'
import type { SessionSweeper } from './session/message-expiry.ts'
import type { QueueRoomChanges } from './session/queue-room-changes.ts'
import type { QueueReader } from './session/queue-reader.ts'
import type { OutputScheduler } from './connection/output-scheduler.ts'
import type { SlowSubscribers } from './session/slow-subscribers.ts'
import type { PublishDecoder } from './wire/publish-decoder.ts'
import type { PublishEncoder } from './wire/publish-encoder.ts'
import type { MqttOptions } from './mqtt-options.ts'
import type { InflightWindows } from './session/inflight-windows.ts'
import type { OverlappingSubscriptions } from './session/overlapping-subscriptions.ts'
import type { RepeatPort } from './retained/repeat-port.ts'
import type { MqttStats } from './mqtt-stats.ts'
import type { ClientWarning } from './client-warning.ts'

/** Holds the current access policy. Changed only by `MqttBroker.setAccess`, which rechecks every client. */
export interface CurrentAccess {
  policy: AccessPolicy
}

/** Decides where and how wills are stored (PROTOCOL 11.1). */
export interface WillStorage {
  /** True if other nodes may have been unable to publish or cancel the wills of earlier incarnations. */
  mayBeOnlyHere(): boolean
  /** True while this node has a replica, whose promotion would publish a persistent session's will. */
  isJournalSufficient(): boolean
  /** Absent if the coordination store is embedded, and so on the same disk. */
  readonly cleanWills?: CleanWillJournal | undefined
}

/** The services that the rest of the node supplies to its MQTT layer. */
export interface NodeServices extends BasePorts {
  readonly timeline: Pick<Timeline, 'now' | 'downtimeMs' | 'stoppedAtWallMs' | 'wallAt' | 'pastAt'>
  readonly room: Capacity
  /** The latest known size of the coordination store. */
  readonly storeSize?: { readonly status: CoordinationStoreStatus | undefined }
  readonly diskShare: DiskShare
  readonly discards: Discards
  readonly receipts?: ReceiptSource
  readonly admission?: Pick<Admission, 'admitsConnect' | 'paceClose' | 'isBusy'> | undefined
  readonly ownership: SessionOwnership
  readonly journal: SessionJournal
  readonly index: LocalIndex
  readonly interest: InterestListener
  readonly barrier: RouteBarrier
  readonly router: PublishRouter
  readonly forwarder: Forwarder
  /** Checks clients against the operator's bans; if absent, no client is banned. */
  readonly bans?: { isBanned(client: BanCandidate): boolean }
  readonly willStorage: WillStorage
  /** Tells whether a starting node knows the cluster time yet; see `ClockSync`. If absent, the clock is taken to be correct. */
  readonly clockSync?: { readonly mayBeBehind: boolean; whenSynchronized(): Promise<void> | undefined }
  /** Absent if nothing consumes client events. */
  readonly events?: ClientEvents | undefined
  /** Returns the used size of the V8 heap in bytes; absent if it cannot be measured. */
  readonly heapBytes?: (() => number) | undefined
}

/** Services shared across a node's MQTT layer. Components `Pick` the ones they use. */
export interface MqttServices extends NodeServices {
  readonly options: MqttOptions
  readonly access: CurrentAccess
  readonly windows: InflightWindows
  readonly scheduler: OutputScheduler
  readonly pool: BufferPool
  readonly connectMemory: ConnectMemory
  readonly decoder: PublishDecoder
  readonly encoder: PublishEncoder
  readonly stats: MqttStats
  readonly slow: SlowSubscribers
  readonly overlaps: OverlappingSubscriptions
  readonly repeats: RepeatPort
  /** The sessions that have been given a shared-subscription message since the last check of `SharedMemberMonitor`. */
  readonly sharedRecipients: Set<string>
  readonly trimmer: QueueTrimmer
  /** Calls `OrphanedMessages.takeDenied`, which then lets the session send its other messages. */
  readonly passOnDenied: (clientId: ClientId) => void
  readonly ended: ConnectionEndLog
  readonly reader: QueueReader
  readonly sweeper: SessionSweeper
  readonly roomChanges: QueueRoomChanges<LocalDelivery>
  /** The part of `QueuePort` that is told when a consumer connects, disconnects or changes its subscriptions, or a session is lost. */
  readonly queues?:
    { subscriptionsChanged(clientId: ClientId): void; disown(clientId: ClientId): boolean } | undefined
  readonly links?: { isLinkUser(username: string | undefined): boolean } | undefined
  /** Throttled log of the clients that hit their subscription quota. */
  readonly overQuota: ClientWarning
  /** Throttled log of the clients that exceed their publish rate limit. */
  readonly overRateLimit: ClientWarning
}

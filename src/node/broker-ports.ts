import type { BacklogFloors } from '../../core/disk-share.ts'
import type { StoreSizeReader } from '../../coordination/store/store-size.ts'
import type { CoordinatorOptions } from '../../coordination/coordinator-options.ts'
import type { NodeLeaseOptions } from '../../coordination/members/node-lease.ts'
import type { InterestExchangeOptions } from '../../gossip/exchange-options.ts'
import type { RestartNotice } from '../../coordination/replication/restart-notice.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { OutboxLimits } from '../../routing/forward/peer-queue.ts'
import type { SharedStrategy } from '../../routing/index/shared-tickets.ts'
import type { NodeId } from '../../core/ids.ts'
import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import type { ConnectorAdapters } from '../../core/ports/connectors.ts'
import type { CompileRules, RuleDefinition } from '../../core/ports/rules.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { EpochMemory } from '../../core/ports/storage/epoch-memory.ts'
import type { Gossip } from '../../core/ports/gossip.ts'
import type { LeaseStandby } from '../../core/ports/lease-standby.ts'
import type { Admission } from '../../core/ports/admission.ts'
import type { LoadShedding } from '../../core/ports/load-shedding.ts'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import type { NodeEvents } from '../../core/ports/operator/node-events.ts'
import type { ReceiptListener } from '../../core/ports/operator/receipts.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { OutboxJournal } from '../../core/ports/storage/outbox-journal.ts'
import type { MemberDescription } from '../../core/ports/membership.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { QueueOptions } from '../../core/ports/queues.ts'
import type { RetainedJournal } from '../../core/ports/retained.ts'
import type { Capacity } from '../../core/ports/capacity.ts'
import type { CleanWillJournal } from '../../core/ports/storage/clean-will-journal.ts'
import type { SeenJournal } from '../../core/ports/storage/seen-journal.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import type { SharedMemory } from '../../core/ports/shared-memory.ts'
import type { Store } from '../../core/ports/storage/store.ts'
import type { PromotedReplicas, StoreReplication } from '../../core/ports/replication/store-replication.ts'
import type { TimelineMemory } from '../../core/ports/storage/timeline-memory.ts'
import type { SpanExporter } from '../../core/ports/tracing.ts'
import type { LossJournal } from '../../core/ports/storage/loss-journal.ts'
import type { WebhookBacklogs } from '../../core/ports/webhooks.ts'
import type { SubscriptionMode } from '../../core/ports/subscription-mode.ts'
import type { MqttOptions } from '../mqtt/mqtt-options.ts'
import type { StoreIntegrity } from '../../core/ports/storage/store-integrity.ts'
import type { UserPorts } from '../directory/broker-directory.ts'

export interface BrokerPorts extends BasePorts {
  readonly room: Capacity
  /** Returns the workers beyond `node.workers` that have data and have not started yet, so that their sessions cannot be resumed. */
  readonly awaitedWorkers?: (() => readonly NodeId[]) | undefined
  readonly shedding?: LoadShedding | undefined
  readonly admission?: Admission | undefined
  readonly store: Store
  readonly integrity: StoreIntegrity
  readonly journal: SessionJournal
  /** Deletes the stored sessions, outboxes and deduplication ids after a failover has made them obsolete. Retained messages stay. */
  clearJournals(): Promise<void>
  /** Absent on a standalone node. A node that is not replicated itself still has it, to host the replicas of others. */
  readonly replication?: StoreReplication | undefined
  readonly promotedReplicas?: PromotedReplicas | undefined
  /**
   * Marks this node as restarting, which delays its failover. Withdrawn once the broker serves. Absent without replication, and on a
   * promoted replica.
   */
  readonly restartNotice?: RestartNotice | undefined
  readonly retainedJournal: RetainedJournal
  readonly outboxJournal: OutboxJournal
  readonly seenJournal: SeenJournal
  readonly lossJournal: LossJournal
  readonly cleanWillJournal: CleanWillJournal
  readonly timelineMemory: TimelineMemory
  readonly access: AccessPolicy
  /** Without it, the broker does not follow the directory. A promoted replica in its host's process relies on the host for that. */
  readonly users?: UserPorts | undefined
  /** Absent on a promoted replica, which migrates connector partitions without running their senders. */
  readonly connectors?: ConnectorAdapters | undefined
  /** Without it, the broker neither loads nor applies rules. */
  readonly compileRules?: CompileRules | undefined
  readonly coordinationStore: CoordinationStore
  /** Keeps a replicated broker's shortened lease alive during an event loop stall, for up to `leaseTtlMs`. It serves only one broker. */
  readonly leaseStandby?: LeaseStandby | undefined
  /** Reports when the coordination store is too full for new persistent sessions. */
  readonly storeSize: StoreSizeReader
  /** Why the coordination store persistently refuses this node's requests, with the remedy; undefined if it does not. */
  readonly storeRefusal: { readonly reason: string | undefined }
  /** Metrics of the adapters, such as the coordination store and the mesh. */
  readonly portMetrics: readonly Metric[]
  /** Receives the spans of traced publications, in addition to the trace's requester. */
  readonly spanExporter?: SpanExporter
  /** Receives client, node and message events, for webhooks and `node.on()`. */
  readonly events?: NodeEvents | undefined
  readonly receipts?: ReceiptListener | undefined
  readonly webhooks?: WebhookBacklogs | undefined
  /** Persists the coordination store's epoch. Without it, a reset of that store is not detected across restarts. */
  readonly epochMemory?: EpochMemory
  /** Heap bytes in use; absent if they cannot be measured. */
  readonly heapBytes?: () => number
  readonly transport: PeerTransport
  readonly gossip: Gossip
  /** Lets the workers of a machine share their Bloom filters. Absent on a standalone node and on a promoted replica. */
  readonly sharedMemory?: SharedMemory | undefined
  readonly requests: MemberRequests
}

export interface BrokerOptions {
  readonly nodeId: NodeId
  /** Set if `nodeId` has a failover suffix that operators should not see (PROTOCOL 16.7). */
  readonly configuredId?: NodeId | undefined
  readonly cluster: string
  readonly version: string
  /** Id of the data directory that this process has locked; for a promoted replica, its `HostedReplica.disk`. */
  readonly dataDirId?: string
  /** See `MemberDescription.lockId`. */
  readonly lockId?: string | undefined
  /**
   * Configured ids of all workers of this node. The first has the node's id and represents the node. Absent without workers.
   * A retiring worker gets only its own id.
   */
  readonly workers?: readonly NodeId[]
  /** `node.dedicatedIndexWorker`. It has no effect without `workers`. */
  readonly hasDedicatedWorker?: boolean
  readonly zone?: string | undefined
  /** True if the data on disk was written under a node id other than `nodeId`. */
  readonly isRenamed?: boolean
  /**
   * Set if this broker is a promoted replica: the id of the member that hosts it until its sessions have migrated. A promoted replica
   * accepts no clients, never leads and does not synchronize retained messages.
   */
  readonly promotedReplica?: NodeId
  /** With `promotedReplica`: the host's `Member.machine`. */
  readonly promotedReplicaMachine?: NodeId | undefined
  readonly coordination: NodeLeaseOptions &
    Pick<CoordinatorOptions, 'failoverAfterMs' | 'onOwnerLost' | 'memberHorizonMs' | 'storedWillBytesMax'> & {
      readonly store: 'embedded' | 'etcd'
    }
  readonly routing: Omit<InterestExchangeOptions, 'cluster'> & {
    /** Applies only if the cluster has no mode yet. Default: gossip. */
    readonly mode?: SubscriptionMode
    readonly sharedStrategy: SharedStrategy
  }
  readonly forwarding: OutboxLimits
  /** Replaces `BACKLOG_FLOORS`. Only the simulator and tests set it. */
  readonly backlogFloors?: BacklogFloors | undefined
  /** The rules that apply until the cluster has stored any. */
  readonly rules?: readonly RuleDefinition[]
  /** Durable queues to declare at startup, including those of connectors. */
  readonly declared?: readonly QueueOptions[]
  readonly retained: {
    readonly digestIntervalMs: number
    readonly inlineBytesMax: number
    readonly sharedIndexMessagesMin: number | undefined
    /** The limits in `mqtt` that are derived from the machine. Each follows the smallest member. */
    readonly defaults?: Pick<MemberDescription, 'retainedMessagesDefault' | 'retainedBytesDefault'>
  }
  readonly mqtt: MqttOptions
}

/** True for the first worker of a node with `node.dedicatedIndexWorker`. A promoted replica has no `workers`. */
export function isDedicated({
  nodeId,
  configuredId = nodeId,
  workers,
  hasDedicatedWorker,
}: BrokerOptions): boolean {
  return hasDedicatedWorker === true && workers?.[0] === configuredId
}

/** Where the node can be reached; known once its listeners are bound. */
export interface BrokerAddresses {
  readonly mqttAddress: string
  readonly adminUrl: string
}

import type { Incarnation, NodeId } from '../ids.ts'
import type { HistoryGap } from '../store-position.ts'
import type { PeerAddress } from './peer-transport.ts'

/** `joining`: not accepting clients yet. `ready`: serving. `draining`: accepting no new clients; also used by a promoted replica. */
export type MemberState = 'joining' | 'ready' | 'draining'

/**
 * The role of a worker whose subscriptions read another member's retained index (PROTOCOL 10.11). `leaving`: it still has a complete
 * index. `reader`: it has none. `loading`: it is building one again.
 */
export type RetainedRole = 'leaving' | 'reader' | 'loading'

export interface MemberLoad {
  readonly connections: number
  readonly sessions: number
  readonly subscriptions: number
}

/** State of one replica of a member's store on another machine (PROTOCOL 16). */
export interface ReplicaSyncState {
  /** The current or intended replica host; absent if no host is available. */
  readonly at?: NodeId | undefined
  /** When the replica fell out of sync, in wall clock ms; absent while it is in sync. */
  readonly behindSinceMs?: number | undefined
}

/** State of a member's replication. With several replicas, the inherited fields describe an in-sync one if there is any. */
export interface MemberReplica extends ReplicaSyncState {
  /** The state of each replica; present only with a replication factor of 3. */
  readonly replicas?: readonly ReplicaSyncState[] | undefined
  /** True if the replica is out of sync and `sessions.inSyncReplicasMin` therefore blocks the acknowledgement of durable writes. */
  readonly isAwaited?: boolean
}

/** The data that a node publishes about itself under its lease. */
export interface MemberDescription {
  readonly peerId: string
  readonly addresses: readonly string[]
  readonly state: MemberState
  /** True while a joining member that holds no sessions has not reached all the others, which skip it meanwhile (PROTOCOL 2.5). */
  readonly isPending?: boolean | undefined
  readonly version: string
  /** The `host:port` that the node's first MQTT listener is bound to; empty for a promoted replica. */
  readonly mqttAddress: string
  /** Base URL of the admin HTTP interface; empty for a promoted replica, and for workers after the first unless they are being retired. */
  readonly adminUrl: string
  /** When the broker started to join, in wall clock ms. */
  readonly startedAtMs: number
  /**
   * Identifies the data directory and its host; for a promoted replica, it is `HostedReplica.disk`. A cloned machine has the same value.
   */
  readonly dataDirId?: string
  /**
   * Identifies the lock on the data directory until the machine reboots, so an earlier incarnation with the same value has exited. Absent
   * without etcd, for a promoted replica, and for releases up to 0.3.0.
   */
  readonly lockId?: string
  /** Where this node's data may lack writes that a replica has, oldest first. */
  readonly gaps?: readonly HistoryGap[]
  /** Number of replicas that this member has set aside and that an operator has not deleted yet. */
  readonly replicasSetAside?: number
  /** The `FencingToken.epoch` in which this node last claimed all its sessions; absent if not reported. */
  readonly claimedEpoch?: number
  /** Updated at most every 15 s, and only after a significant change. A change of load alone triggers no membership notification. */
  readonly load?: MemberLoad
  /** Describes the node's shortage of memory or disk, or its stalled disk, for operators; absent if there is neither. */
  readonly health?: string | undefined
  /** True if `health` describes a stalled disk (PROTOCOL 16.16). */
  readonly isDiskStalled?: boolean
  /** `Capacity.lacksHeadroom`. Releases up to 0.4.0 report neither this nor the next two fields. */
  readonly lacksHeadroom?: boolean
  /** `Capacity.isDiskDepleted`. */
  readonly isDiskDepleted?: boolean
  /** Free disk space that backlogs may use, after the space for a failover is set aside (PROTOCOL 1.17). Updated after a large change. */
  readonly spareDiskBytes?: number
  /** The size of the member's largest backlog, updated likewise. */
  readonly largestBacklogBytes?: number
  /** True if the member is `draining` because of a critical shortage, and will become `ready` again by itself (PROTOCOL 1.9). */
  readonly isHandingOver?: boolean
  /** Describes how far a joining node has caught up on retained messages, for operators. */
  readonly progress?: string | undefined
  /** `DamageReport.summary` of the member's process. */
  readonly damage?: string | undefined
  /** Digest of the node's users and ACL; absent if not reported. */
  readonly access?: string
  /** Published by a node's first worker. The admin API must not return it. */
  readonly settings?: SettingFingerprints
  /** The configured node id. Set for a worker, and normally for a member that took a suffixed id after a failover (PROTOCOL 16.7). */
  readonly machine?: NodeId
  /** True for a first worker with `node.dedicatedIndexWorker` (PROTOCOL 10.12). */
  readonly isDedicated?: boolean
  /** Failure domain: machines in one zone may fail together. Absent if not configured. */
  readonly zone?: string
  /** True if `sessions.replicationFactor` is 3. Unlike `replica`, it is known when the member joins. Absent for releases up to 0.4.0. */
  readonly hasReplicationFactorThree?: boolean
  /** The state of the member's replica, up to a few seconds old; absent before the first report, or if replication is off for the node. */
  readonly replica?: MemberReplica
  /** Set on a promoted replica: the member that hosts it in place of the failed node. */
  readonly promotedReplica?: NodeId
  /** `PROTOCOL_LEVEL` of the member's release; absent for releases up to 0.3.0. */
  readonly protocolLevel?: number
  /**
   * The latest queue resize (`QueueDeclaration.resizeNumber`) whose new partitions the member is ready to route to; absent for release
   * 0.1.0.
   */
  readonly routedResizeNumber?: number
  /** The default of `retained.messagesMax` on the member's machine; absent if the key is set, and for releases up to 0.7.0. */
  readonly retainedMessagesDefault?: number | undefined
  /** The same for `retained.bytesMax`. */
  readonly retainedBytesDefault?: number | undefined
  /** True while the member reports receipts, for which its peers name the publishers of their forwards. */
  readonly hasReceipts?: boolean | undefined
  /** Absent if the member uses its own retained index. */
  readonly retainedRole?: RetainedRole | undefined
}

/** True if the member reports `host` as the current or intended host of one of its replicas. */
export function isReplicatedTo({ replica }: Pick<Member, 'replica'>, host: NodeId): boolean {
  return replica !== undefined && (replica.replicas ?? [replica]).some(({ at }) => at === host)
}

export interface Member extends PeerAddress, MemberDescription {}

/** Returns the node id that operators see: for a worker, the id of its parent node. */
export function machineOf({ nodeId, machine }: Pick<Member, 'nodeId' | 'machine'>): NodeId {
  return machine ?? nodeId
}

/** Returns the members that do not share a machine with `nodeId`. */
export function onOtherMachines(members: readonly Member[], nodeId: NodeId): Member[] {
  const machine = machineOf(members.find(member => member.nodeId === nodeId) ?? { nodeId })
  return members.filter(member => machineOf(member) !== machine)
}

/**
 * Returns the id of the member's node or worker without the suffix that it took after a failover: `a.w1` for `a.w1.2`. The suffix stays
 * if `machine` is absent, as for a promoted replica.
 */
export function configuredIdOf({ nodeId, machine }: Pick<Member, 'nodeId' | 'machine'>): NodeId {
  if (machine === undefined || !nodeId.startsWith(machine)) return nodeId
  return machine + nodeId.slice(machine.length).replace(/\.\d+$/, '')
}

/** Returns the member whose `configuredIdOf` is `id`, ignoring promoted replicas. */
export function findConfigured(members: readonly Member[], id: NodeId): Member | undefined {
  return members.find(member => member.promotedReplica === undefined && configuredIdOf(member) === id)
}

/** Returns a member's worker number: 2 for `a.w2`; 0 for the first worker, which uses the node's id, or if `machine` is absent. */
export function workerNumberOf(member: Pick<Member, 'nodeId' | 'machine'>): number {
  return Number(/\d+$/.exec(configuredIdOf(member).slice(machineOf(member).length))?.[0] ?? 0)
}

/** Fingerprints of the settings that should agree on all nodes, by configuration key. An absent key has its default value. */
export type SettingFingerprints = Readonly<Record<string, string>>

/** The fingerprint of a key that has no effect on a node, and so agrees with every value. */
export const UNUSED_SETTING = ''

/** A node's newest incarnation, live or dead. See `IncarnationRecord`. */
export type LastIncarnation = Readonly<{ incarnation: Incarnation; rejoinSequence: number | undefined }>

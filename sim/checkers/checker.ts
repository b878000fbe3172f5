import type { BacklogFloors } from '../../core/disk-share.ts'
import type { QueueOptions } from '../../core/ports/queues.ts'
import type { History, PublishRecord } from '../clients/history.ts'
import type { LossView } from '../../src/schemas/admin/losses.ts'
import type { NotedDiscard } from '../world/discard-log.ts'
import type { StoredBacklog } from '../world/disk-usage.ts'
import type { LateTail } from '../world/late-tails.ts'
import type { IncarnationLeases } from '../world/lease-log.ts'
import type { StoredMessage } from '../world/sim-destination.ts'

/** Largest `Outcome.downtimeErrorMs` at which the checkers still rely on message expiry times. */
export const SKEW_MAX_MS = 500

/** A violated guarantee. */
export interface Violation {
  /** The n of invariant PROTOCOL 15.n; 0 for a failure outside the invariants, such as an uncaught exception. */
  readonly invariant: number
  /** The time of the event concerned, or else of the end of the run, in virtual ms. */
  readonly atMs: number
  readonly detail: string
}

/** The data recorded for the connector workload (`--connectors`). Every published message matches every connector. */
export interface ConnectorOutcome {
  readonly history: History
  /** By connector, `QueueOutcome.routedMs`. Only messages sent after that are checked for loss and order. */
  readonly routedMs: ReadonlyMap<string, number>
  /** By connector, every message that its destination stored, including duplicates. */
  readonly stored: ReadonlyMap<string, readonly StoredMessage[]>
}

export interface RetainedOutcome {
  readonly history: History
  /** Number of machines that were permanently lost with their disks. */
  readonly lostMachines: number
  /** The number of machines that store each large payload. */
  readonly holderCount: number
  /** Per node: topic → payload, as received by a new subscriber after the run. Empty if the run did not settle. */
  readonly values: readonly ReadonlyMap<string, string>[]
}

/** A revocation that every member confirmed. */
export interface Revocation {
  readonly how: string
  readonly requestedMs: number
  readonly confirmedMs: number
  /** The configured ids of the members. */
  readonly confirmedBy: readonly string[]
  /** When each node resumed that was suspended, and no member, at the confirmation. Infinity if its process never did. */
  readonly resumedMs: ReadonlyMap<string, number>
  /** When the operator began to restore the access. */
  readonly untilMs: number
}

/** The data recorded for a tenant or the root namespace (`--users`). The revocations apply to all of its subscribers. */
export interface NamespaceOutcome {
  readonly tenant: string | undefined
  readonly history: History
  readonly revocations: readonly Revocation[]
}

/** The data recorded for durable queues, in runs with `--queues` or `--connectors`. */
export interface QueueOutcome {
  readonly queues: readonly QueueOptions[]
  /**
   * By queue name, the time from which messages are checked for loss. It is 0, unless a node gave up waiting for its configured queues;
   * then it is when all nodes were first seen to have the queue's routes.
   */
  readonly routedMs: ReadonlyMap<string, number>
  /** The history of queue publishers and consumers. */
  readonly history: History
  /** Times at which more than one node would have delivered from the same queue partition. */
  readonly shared: readonly {
    readonly queue: string
    readonly nodes: readonly string[]
    readonly atMs: number
  }[]
}

/** A client operation whose duration the availability checker limits. */
export interface Probe {
  readonly description: string
  /** The machines to which the probe's clients are bound. */
  readonly machines: readonly string[]
  /** True if the subscriber reconnects to any ready node, so that its session may be on a faulty machine. */
  readonly isRoaming: boolean
  readonly startMs: number
  /** Infinity if the operation never succeeded. */
  readonly completedMs: number
}

export interface DiskFaultPeriod extends Span {
  readonly machine: string
  /** How long the machine's sessions may be unavailable. */
  readonly sessionOutageMs: number
  /** How long other machines may wait for their replicas, because of `sessions.inSyncReplicasMin`. */
  readonly peerOutageMs: number
}

/** The data recorded with `--disk-faults`. */
export interface AvailabilityOutcome {
  readonly history: History
  readonly probes: readonly Probe[]
  readonly faults: readonly DiskFaultPeriod[]
  /** When the first fault of another kind began. Later deadlines are not checked. */
  readonly firstOtherFaultMs: number
  /** The health warnings that remained after the cluster had settled. */
  readonly warnings: readonly string[]
}

/** One measurement of all disks. */
export interface DiskSample {
  readonly atMs: number
  /** The free space above `storage.freeBytesMin` on the fullest machine. */
  readonly freeBytes: number
  /** True while a fault makes a machine full. */
  readonly hasShortage: boolean
  /** The backlogs of all running brokers. */
  readonly backlogs: readonly StoredBacklog[]
}

/** The data recorded with `--small-disks`. */
export interface BacklogOutcome {
  /** The history of the subscribers that stay away, and of their publishers. */
  readonly history: History
  readonly connector: ConnectorOutcome
  readonly floors: BacklogFloors
  readonly samples: readonly DiskSample[]
}

/** The data recorded with `--losses`. */
export interface LossOutcome {
  readonly history: History
  readonly discards: readonly NotedDiscard[]
  /** The loss records of all nodes at the end of the run. */
  readonly records: readonly LossView[]
}

/** The client history and broker-side observations of a finished run. */
export interface Outcome {
  readonly history: History
  /** The outcome for durable queues; absent if the run has none. */
  readonly work?: QueueOutcome | undefined
  readonly connectors?: ConnectorOutcome | undefined
  readonly namespaces?: readonly NamespaceOutcome[]
  /** The outcome of the retained workload; absent if the run has none. */
  readonly longLived?: RetainedOutcome | undefined
  /** The same for the topics that have two writers. */
  readonly contested?: RetainedOutcome | undefined
  /** The outcome of the device status workload; absent if the run has none. */
  readonly deviceStatus?: Pick<RetainedOutcome, 'history' | 'values'> | undefined
  /** The history of the consumers that hang and are replaced, and of their publishers. */
  readonly consumers?: History | undefined
  readonly availability?: AvailabilityOutcome | undefined
  readonly backlogs?: BacklogOutcome | undefined
  readonly losses?: LossOutcome | undefined
  /** Uncaught exceptions and unhandled rejections. */
  readonly uncaughtErrors: readonly string[]
  /** Everything that had not settled when the run timed out, or the event budget error; empty if the cluster became quiescent. */
  readonly unsettled: readonly string[]
  /** Selected counters of messages dropped at a limit, by name. Each is summed over the processes that run at the end. */
  readonly dropped: Readonly<Record<string, number>>
  /** Per node: retained topic → payload, as received by a new subscriber to `r/#` after the run. Empty if the run did not settle. */
  readonly retained: readonly ReadonlyMap<string, string>[]
  /** Every session ownership record written to the coordination store, in order. Deletions are omitted. */
  readonly ownerships: readonly OwnershipChange[]
  /** Times at which the coordination store was emptied or restored from a backup. */
  readonly storeReplacedMs: readonly number[]
  /** See `World.erasedWills`. */
  readonly erasedWills?: ReadonlyMap<string, number>
  /** Every start of a process or promoted replica, in order; see `World.starts`. */
  readonly starts: readonly ProcessStart[]
  /**
   * Times at which a node lost its disk or unsynced commits, or was failed over. From then on, `sessionsOf` treats that node as a different
   * one.
   */
  readonly permanentEnds: readonly ProcessStart[]
  /** Largest single jump of a node's wall clock, in either direction. Overlapping jumps are not added up. */
  readonly clockAheadMs: number
  /** Largest error a node may have made in measuring its downtime. */
  readonly downtimeErrorMs: number
  /** The migration tails that a session stopped waiting for. */
  readonly lateTails: readonly LateTail[]
  /** The migration tails that were unfinished when the session's new owner crashed. */
  readonly interruptedTails: readonly LateTail[]
  /** The tails of owners that handed a session over before all nodes had confirmed its routes. */
  readonly incompleteTails: readonly LateTail[]
  /** Times at which a node began to resynchronize its view of a peer's subscriptions. */
  readonly repairsMs: readonly number[]
  /** The period of each planned fault or congestion, and each time a peer was marked as lagging, extended by an allowance for recovery. */
  readonly faultPeriods: readonly Span[]
  /** The part of `faultPeriods` that comes from the fault plan. */
  readonly plannedFaults: readonly (Span & { readonly isCommonPause: boolean })[]
  /** The leases and peer leases of every process and promoted replica, in order of their start. */
  readonly incarnations: readonly IncarnationLeases[]
  /** Times at which the store granted or renewed a lease of a node, or of a promoted replica that it hosts. */
  readonly renewals: readonly { readonly nodeId: string; readonly atMs: number }[]
  /** Nodes that served clients from a damaged disk. */
  readonly servedDamaged: readonly { readonly nodeId: string; readonly atMs: number }[]
  readonly nodes: readonly FinalNodeState[]
  readonly endMs: number
}

export interface Span {
  readonly fromMs: number
  readonly toMs: number
}

/** A node's state at the end of the run. */
export interface FinalNodeState {
  readonly nodeId: string
  /** Number of this node's member keys in the coordination store. */
  readonly memberKeys: number
  /** The members this node knows, including itself. */
  readonly members: readonly string[]
  readonly sessions: readonly string[]
  /** Number of pending forwards, in memory and in outboxes. */
  readonly pendingForwards: number
  /** Number of shared payloads on the disk that no message refers to, plus those that are referenced but missing. */
  readonly unmatchedPayloads: number
}

export interface ProcessStart {
  readonly nodeId: string
  readonly atMs: number
}

export interface OwnershipChange {
  readonly clientId: string
  readonly nodeId: string
  readonly epoch: number
  readonly tokenRevision: number
  readonly modRevision: number
  readonly atMs: number
}

/** The exceptions of PROTOCOL 5.7 (message order) and 11.1 (wills) that the report counts. */
export type Exemption =
  'late-tail' | 'unreachable-node' | 'crash-after-migration' | 'returned-session' | 'erased-will'

/** Returns the invariant violations in a finished run. Calls `onExempt` for each one that an `Exemption` allows. */
export type Checker = (outcome: Outcome, onExempt?: (exemption: Exemption) => void) => readonly Violation[]

/** True if the topic matches the filter. Implements only the subset of MQTT matching that workloads use. */
export function filterMatches(filter: string, topic: string): boolean {
  const wanted = filter.split('/')
  const given = topic.split('/')
  for (const [i, level] of wanted.entries()) {
    if (level === '#') return true
    if (given[i] === undefined || (level !== '+' && level !== given[i])) return false
  }
  return wanted.length === given.length
}

/** True if the message may have expired by `endMs`. Expiry time is unpredictable if a node's clock changed while it was down. */
export function mayHaveExpired(
  { expirySeconds, sends }: PublishRecord,
  { downtimeErrorMs, endMs }: Pick<Outcome, 'downtimeErrorMs' | 'endMs'>,
): boolean {
  if (expirySeconds === undefined) return false
  return downtimeErrorMs > SKEW_MAX_MS || (sends[0]?.atMs ?? 0) + expirySeconds * 1000 <= endMs
}

export function seconds(ms: number | undefined): string {
  return ms === undefined ? '–' : (ms / 1000).toFixed(3)
}

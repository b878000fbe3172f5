import type { Incarnation, NodeId } from '../ids.ts'
import type { CoordinationStoreStatus } from './coordination-store.ts'

/** How subscription changes propagate: by gossip between nodes, or as keys in the coordination store. */
export type SubscriptionMode = 'gossip' | 'etcd'

/**
 * Phases of a mode switch, in order. A feed is the channel of one mode. `write-both`: every node writes its interest to
 * both feeds. `compare`: it compares the two feeds of each peer. `cut-over`: it applies changes from either feed.
 * `stop-old`: it writes only to the new feed.
 */
export type SwitchPhase = 'write-both' | 'compare' | 'cut-over' | 'stop-old'

/** The propagation channels (feeds) that a node must use for subscriptions in the current mode or switch phase. */
export interface FeedPlan {
  readonly writes: readonly SubscriptionMode[]
  /** The feeds from which peers' interest is read. */
  readonly reads: readonly SubscriptionMode[]
  /** The feed to compare with the one being read. */
  readonly compares: SubscriptionMode | undefined
  /** True if the node must keep no records in etcd although `writes` includes it, and send its changes over the links instead. */
  readonly isEtcdPaused?: boolean
}

/** A node's progress in carrying out its `FeedPlan`. */
export interface FeedProgress {
  readonly isDone: boolean
  /** Incarnations, as `<node>/<incarnation>`, for which both feeds were found to agree. */
  readonly compared: readonly string[]
  /** Why the switch must be aborted, for operators. */
  readonly fault: string | undefined
  /** True if the coordination store has refused the node's records for lack of space. */
  readonly isStoreFull: boolean
}

/** Reconfigures a node's feeds to follow the cluster's subscription mode. */
export interface InterestFeedSwitch {
  /** Replaces the current plan. Calls `onProgress`, never synchronously, whenever progress changes. */
  follow(plan: FeedPlan, onProgress: (progress: FeedProgress) => void): void
}

/** A mode switch in progress, as seen by the queried node. */
export interface SwitchStatus {
  readonly from: SubscriptionMode
  readonly to: SubscriptionMode
  readonly phase: SwitchPhase
  /** When the switch began, by the wall clock of the node that started it. */
  readonly startedAtMs: number
  /** When the current phase began, by the wall clock of the node that started the phase. */
  readonly phaseAtMs: number
  readonly requestedBy: NodeId
  /** The members that have acknowledged the phase, as completed or with a fault. */
  readonly done: readonly NodeId[]
  readonly members: readonly NodeId[]
}

export interface PastSwitch {
  readonly epoch: number
  readonly from: SubscriptionMode
  readonly to: SubscriptionMode
  readonly outcome: 'switched' | 'aborted'
  /** Why the switch was aborted; undefined if it succeeded. */
  readonly reason: string | undefined
  readonly startedAtMs: number
  readonly endedAtMs: number
}

export interface ModeStatus {
  /** The authoritative mode; during a switch, the old one. */
  readonly mode: SubscriptionMode
  /** Increases with every phase of every switch. */
  readonly epoch: number
  readonly current: SwitchStatus | undefined
  readonly last: PastSwitch | undefined
  /** Why this member has paused its subscription writes to etcd; undefined if it has not. */
  readonly paused?: string | undefined
}

export type ModeAnswer =
  /** The switch has started or was already running, now at `epoch`; or, if `isChange` is false, the cluster is already in that mode. */
  | { readonly isAccepted: true; readonly isChange: boolean; readonly epoch: number }
  /**
   * `busy`: another switch is running, or a node just joined. `quota`: the subscriptions would take the coordination store beyond
   * `limits.etcdQuotaShareMax`. `full`: it is beyond that already. `alarm`: it rejects all writes. `joining`: no mode is stored yet.
   */
  | {
      readonly isAccepted: false
      readonly refusal: 'busy' | 'quota' | 'full' | 'alarm' | 'joining'
      readonly detail: string
    }

export type ModeRefusal = Extract<ModeAnswer, { isAccepted: false }>

/** The conditions that a request for a switch would meet now. */
export interface SwitchCheck {
  readonly store: CoordinationStoreStatus
  readonly refusal: ModeRefusal | undefined
}

/** Interest records of similar size. `bytes` is the total of their values. */
export interface RecordGroup {
  readonly count: number
  readonly bytes: number
}

/** The records that one member would hold in etcd mode (`snapshot`), and those that it would have written in the last `windowMs`. */
export interface FeedLoad {
  readonly windowMs: number
  readonly snapshot: readonly RecordGroup[]
  readonly log: RecordGroup
  /** The records of the snapshots that truncate the log. */
  readonly rewritten: readonly RecordGroup[]
  /** Transactions of all kinds. */
  readonly writes: number
}

/** The load on etcd that results from a `FeedLoad`. */
export interface EtcdLoad {
  readonly windowMs: number
  readonly snapshotBytes: number
  readonly historyBytes: number
  readonly writesPerSecond: number
  readonly logWritesPerSecond: number
}

/** Formats an incarnation as `<node>/<incarnation>`. */
export function incarnationName(nodeId: NodeId, incarnation: Incarnation): string {
  return `${nodeId}/${incarnation}`
}

import type { ClientId, NodeId } from '../../../core/ids.ts'
import type {
  NewSubscription,
  RemovalRefusal,
  SubscriptionOutcome,
} from '../../../core/ports/operator/client-control.ts'
import type {
  LeaderCensus,
  LocalSession,
  SessionConnection,
} from '../../../core/ports/operator/node-control.ts'
import type { Page } from '../../../core/ports/operator/page.ts'
import type {
  EtcdLoad,
  ModeAnswer,
  ModeStatus,
  SubscriptionMode,
  SwitchCheck,
} from '../../../core/ports/subscription-mode.ts'
import type { QoS } from '../../../core/qos.ts'
import type { LeaderView } from './cluster.ts'
import type { PayloadView } from './common-schemas.ts'
import type { DrainStatusView } from './drain.ts'
import type { ParsedInputOf, Plain } from './operation.ts'
import type {
  SessionContentsView,
  SessionDetailsView,
  sessionOps,
  RemovedView,
  SubscribersView,
} from './sessions.ts'
import type { SortedSessionsQuery, SortedSessionsView } from './sorted-sessions.ts'

export interface DrainStatus extends Plain<Omit<DrainStatusView, 'nodeId' | 'unresponsive'>> {
  /** `idle`: no drain is in effect. `draining`: moving clients and sessions off. `drained`: none are left; safe to stop. */
  readonly state: DrainStatusView['state']
}

export type LeaderStatus = Plain<Omit<LeaderView, 'nodeId' | 'duties' | 'census'>>
export type LeaderDutyCounts = Plain<LeaderView['duties']>
export type SessionSubscription = Plain<SessionContentsView['subscriptions'][number]>
/** `address` is normalized. */
export type SessionQuery = Omit<ParsedInputOf<typeof sessionOps.list>, 'all' | 'next'>

export interface SortedSessions extends Pick<SortedSessionsView, 'total' | 'offset'> {
  readonly sessions: readonly LocalSession[]
}

export interface SessionMessage {
  /** The QoS of the delivery. */
  readonly qos: QoS
  /** Undefined unless the message is in flight. */
  readonly packetId: number | undefined
  /** Wall clock ms; undefined if the message never expires. */
  readonly expiresAtMs?: number | undefined
  /** Undefined after PUBREC, when only the rest of the QoS 2 exchange remains. */
  readonly content: { readonly topic: string; readonly payload: Uint8Array } | undefined
}

/** A size-limited sample of a session's subscriptions and messages. `LocalSession` has the totals. */
export interface SessionContents {
  readonly subscriptions: readonly SessionSubscription[]
  readonly inflight: readonly SessionMessage[]
  /** Messages that are not in flight, in delivery order. */
  readonly queued: readonly SessionMessage[]
}

export interface SessionWill extends Plain<Omit<NonNullable<SessionDetailsView['will']>, keyof PayloadView>> {
  readonly payload: Uint8Array
}

export interface SessionOwner extends Plain<Omit<NonNullable<SessionDetailsView['owner']>, 'live'>> {
  readonly isLive: boolean
}

export interface SessionDetails {
  readonly clientId: ClientId
  /** Undefined if the session has no owner. Non-persistent sessions also have an owner while they exist. */
  readonly owner: SessionOwner | undefined
  /** Present if the queried node holds the session. */
  readonly local: LocalSession | undefined
  readonly contents?: SessionContents | undefined
  readonly connection?: SessionConnection | undefined
  readonly will?: SessionWill | undefined
}

export interface DrainOptions {
  /** The most clients to disconnect per second, ≥ 1. */
  readonly ratePerSecond: number
  /**
   * Monotonic time by which to disconnect all clients, as far as `ratePerSecond` allows, even if the cluster cannot take them that fast.
   */
  readonly disconnectByMs?: number
  /** Drain even if no other node is ready to take the sessions; persistent sessions then stay on this node's disk. */
  readonly isForced: boolean
  /** `keep` leaves offline sessions here. `yield` slows their migration while reconnecting clients request sessions. */
  readonly offlineSessions?: 'keep' | 'yield'
  /** Also wait until other nodes have taken over this node's share of the retained messages, because its disk may be deleted. */
  readonly awaitsPayloads?: boolean
}

export type DrainAnswer =
  | { readonly isStarted: true; readonly status: DrainStatus }
  /** `not-serving`: the node is starting or stopping. `alone`: no other node is ready and reachable. */
  | { readonly isStarted: false; readonly refusal: 'not-serving' | 'alone' }

export type TopicSubscriber = Plain<Omit<SubscribersView['subscribers'][number], 'nodeId'>>
/** What a removal discarded, or would discard. */
export type RemovalCounts = Plain<Pick<RemovedView, 'connected' | 'subscriptions' | 'queued'>>

export interface SessionRemoval {
  readonly clientId: ClientId
  /** Removes only this subscription, instead of the whole session. */
  readonly filter?: string | undefined
  readonly dryRun: boolean
}

/** Admin operations on the sessions of one member. */
export interface ClientControl {
  subscribers(topic: string, limit: number): Page<TopicSubscriber>
  /** Returns the next page, or undefined if the cursor is unknown. */
  moreSubscribers(next: string): Page<TopicSubscriber> | undefined
  /**
   * Resolves once the removal is committed, or with the session's owner if that is another member. Rejects with COORDINATION_UNAVAILABLE
   * if the session record cannot be read.
   */
  remove(removal: SessionRemoval): Promise<RemovalCounts | RemovalRefusal | { readonly owner: NodeId }>
  /** Like `remove`, but removes only the binding of the client id to the session's user. */
  release(
    clientId: ClientId,
  ): Promise<{ readonly connected: boolean } | RemovalRefusal | { readonly owner: NodeId }>
  /** Like `remove`, and also waits until the subscription is routed. */
  subscribe(wanted: NewSubscription): Promise<SubscriptionOutcome | { readonly owner: NodeId }>
}

export interface NodeControl {
  readonly clients: ClientControl
  leader(): LeaderStatus
  leaderDuties(): LeaderDutyCounts
  /** Returns undefined unless this node is the leader. */
  census(): LeaderCensus | undefined
  /** Returns the first page of this node's sessions. */
  sessions(query: SessionQuery): Page<LocalSession>
  /** Returns the next page, or undefined if the cursor is unknown: already used, or evicted by later listings. */
  moreSessions(next: string): Page<LocalSession> | undefined
  sortedSessions(query: SortedSessionsQuery): Promise<SortedSessions>
  /**
   * Makes all current and future members discard the interest and pending QoS ≥ 1 messages kept for a permanently lost node and its
   * workers. Rejects with COORDINATION_UNAVAILABLE if the outcome is unknown.
   *
   * - `over`: the node is already retired.
   * - `member`: refused, because the node is live and nothing is kept for its earlier member ids, or a concurrent write conflicted.
   * - `goes-on`: refused, because the node has an in-sync or promoted replica. `isForced` overrides this unless a promoted one is running.
   * - `unknown`: nothing is kept for the node, and it is not retired.
   */
  forgetNode(
    nodeId: NodeId,
    isForced?: boolean,
  ): Promise<'forgotten' | 'over' | 'member' | 'goes-on' | 'unknown'>
  /** Rejects with COORDINATION_UNAVAILABLE if the session record cannot be read. */
  session(clientId: ClientId): Promise<SessionDetails>
  /** Starts draining the node, or updates the options of a drain in progress. */
  drain(options: DrainOptions): DrainAnswer
  /** Resumes accepting clients; migrated sessions do not return. Does nothing if the drain state is `idle` or the node is stopping. */
  cancelDrain(): DrainStatus
  drainStatus(): DrainStatus
  /** Returns the cluster's subscription mode and the progress of any switch. */
  mode(): ModeStatus
  /**
   * Starts a subscription mode switch; `isForced` ignores the subscriptions' size. Rejects with COORDINATION_UNAVAILABLE if the outcome is
   * unknown.
   */
  setMode(to: SubscriptionMode, isForced?: boolean): Promise<ModeAnswer>
  /** Makes the checks of `setMode` and changes nothing. Rejects with COORDINATION_UNAVAILABLE. */
  checkMode(to: SubscriptionMode): Promise<SwitchCheck>
  /** Estimates the load that this member puts on etcd in etcd mode. */
  etcdModeLoad(): EtcdLoad
}

import type { ClientId, FencingToken, Incarnation, NodeId } from '../../ids.ts'
import type { QoS } from '../../qos.ts'
import type { ModeAnswer, ModeStatus, SubscriptionMode } from '../subscription-mode.ts'
import type { CoordinationStoreStatus } from '../coordination-store.ts'
import type { ClientControl } from './client-control.ts'
import type { Page } from './page.ts'

/** Current state of a session on the queried node. */
export interface LocalSession {
  readonly clientId: ClientId
  readonly connected: boolean
  /** The user of the last login, or the unverified user name of a connected anonymous client. */
  readonly username?: string | undefined
  /** The client's address and port; undefined while it is offline. */
  readonly remote: string | undefined
  /** True if the client has exceeded its publish rate limit in the last ten seconds. */
  readonly limited: boolean
  readonly subscriptions: number
  /** QoS ≥ 1 messages queued for the client, including those in flight. */
  readonly queued: number
  /** QoS ≥ 1 messages sent but not yet acknowledged. Unlike `queued`, it includes deliveries from durable queues. */
  readonly inflight: number
  /** Session Expiry Interval: 0 ends the session with its connection, 4294967295 never expires. */
  readonly expiryIntervalSeconds: number
  /** When the client disconnected, in wall clock ms; undefined while it is connected. */
  readonly disconnectedAtMs: number | undefined
}

export interface SessionSubscription {
  /** As subscribed, including any `$share/…` prefix. */
  readonly filter: string
  readonly qos: QoS
  readonly noLocal: boolean
  readonly retainAsPublished: boolean
  readonly identifier: number | undefined
}

export interface SessionMessage {
  /** The QoS of the delivery. */
  readonly qos: QoS
  /** Undefined unless the message is in flight. */
  readonly packetId: number | undefined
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

/** The terms in effect on a client's connection. */
export interface SessionConnection {
  readonly protocol: string
  /** Wall clock ms. */
  readonly sinceMs: number
  readonly listener: string | undefined
  readonly keepAliveSeconds: number
  readonly inflightMax: number
  readonly packetBytesMax: number | undefined
  readonly topicAliasMax: number
  readonly authenticationMethod: string | undefined
}

export interface SessionWill {
  readonly topic: string
  readonly qos: QoS
  readonly retain: boolean
  readonly payload: Uint8Array
  readonly delaySeconds: number
  readonly messageExpirySeconds: number | undefined
  /** The other MQTT 5 properties, for display. */
  readonly properties: readonly { readonly name: string; readonly value: string }[]
}

export interface SessionQuery {
  /** Client id prefix; empty matches all. */
  readonly prefix: string
  /** Undefined matches both connected and offline sessions. */
  readonly connected: boolean | undefined
  /** If true, matches only rate-limited clients. */
  readonly limited?: boolean | undefined
  readonly user?: string | undefined
  /** A normalized IP address or CIDR network. Only connected clients match. */
  readonly address?: string | undefined
  /** Maximum page size, ≥ 1. */
  readonly limit: number
}

/** The owner of a client id according to the coordination store, regardless of which node is queried. */
export interface SessionOwner {
  readonly nodeId: NodeId
  readonly incarnation: Incarnation
  /** True if that incarnation is currently a member. */
  readonly isLive: boolean
  /** The admin URL of the owner's node; empty for a promoted replica. Undefined if the owner or its node's first worker is offline. */
  readonly adminUrl: string | undefined
  /** Increases with every change of owner. */
  readonly token: FencingToken
  /** How the owner acquired the session; `OwnershipOrigin` defines the values. */
  readonly how: string
  /** The other node that owned the session before, if the record still names one. */
  readonly from: NodeId | undefined
  /** Wall clock ms of the last claim, even one that did not change the owner. */
  readonly sinceMs: number
  /** The Session Expiry Interval as of the last write of the record. */
  readonly expiryIntervalSeconds: number
  /** Size of key and value in the coordination store. */
  readonly recordBytes: number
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
  /** Clients to disconnect per second, ≥ 1. */
  readonly ratePerSecond: number
  /** Drain even if no other node is ready to take the sessions; persistent sessions then stay on this node's disk. */
  readonly isForced: boolean
  /** `keep` leaves offline sessions here. `yield` slows their migration while reconnecting clients request sessions. */
  readonly offlineSessions?: 'keep' | 'yield'
}

/** `idle`: no drain is in effect. `draining`: moving clients and sessions off. `drained`: none are left; safe to stop. */
export type DrainState = 'idle' | 'draining' | 'drained'

export interface DrainStatus {
  readonly state: DrainState
  /** Start of the drain, wall clock ms; undefined when idle. */
  readonly sinceMs: number | undefined
  readonly ratePerSecond: number | undefined
  /** Clients currently connected to this node. */
  readonly connections: number
  readonly sessions: number
  /** Members that can take sessions. */
  readonly targets: readonly NodeId[]
  /** Clients disconnected, and so asked to reconnect elsewhere, since the drain began. */
  readonly clientsAsked: number
  /** Offline sessions migrated since the drain began. */
  readonly sessionsMoved: number
  /** Migration offers refused since the drain began; each is retried. */
  readonly offersRefused: number
  /** Messages that live members have yet to accept, including orphaned shared-subscription ones. */
  readonly messagesForMembers: number
  /** Messages stored here for offline nodes. */
  readonly messagesForGone: number
  /** Human-readable description of what blocks the drain; undefined if nothing does. */
  readonly waitingFor: string | undefined
}

export type DrainAnswer =
  | { readonly isStarted: true; readonly status: DrainStatus }
  /** `not-serving`: the node is starting or stopping. `alone`: no other node is ready and reachable. */
  | { readonly isStarted: false; readonly refusal: 'not-serving' | 'alone' }

/** The cluster leader and leadership history, as seen by the queried node. */
export interface LeaderStatus {
  readonly leader: NodeId | undefined
  /** Increases with every change of leader, unless the coordination store is restored or emptied; undefined if there is no leader. */
  readonly term: number | undefined
  /** Wall clock ms at which this node learned of the term. */
  readonly sinceMs: number | undefined
  /** A bounded list of the earlier terms that this node observed, oldest first. */
  readonly previous: readonly {
    readonly leader: NodeId
    readonly term: number
    readonly sinceMs: number
    readonly untilMs: number
  }[]
}

/** Work done by the queried node as leader, summed over all its terms since it started. */
export interface LeaderDutyCounts {
  /** Buckets of session records read; a full pass has 4096. */
  readonly bucketsRead: number
  /** Expired session records of dead nodes that were deleted. */
  readonly sessionsEnded: number
  /** Wills published for clients of dead nodes, including repeats. */
  readonly willsPublished: number
  /** Wills of dead nodes' clients that were lost, normally because they exceeded the coordination store's size limits for wills. */
  readonly willsLeftOut: number
  readonly keysDeleted: number
  readonly compactions: number
  readonly compactionsFailed: number
}

/** Results of the leader's scan of the coordination store. */
export interface LeaderCensus {
  /** Session records per node, live or dead. Undefined until the first scan of the term ends, which takes seconds to minutes. */
  readonly sessionsOfNode: ReadonlyMap<NodeId, number> | undefined
  /** Wall clock ms at which the scan that produced `sessionsOfNode` ended. */
  readonly countedAtMs: number | undefined
  /** Undefined until the store has been queried. */
  readonly store: CoordinationStoreStatus | undefined
  /** Dead incarnations whose sessions, wills or keys still need cleanup, with the wall clock ms at which the death was recorded. */
  readonly dead: readonly {
    readonly nodeId: NodeId
    readonly incarnation: Incarnation
    readonly atMs: number
  }[]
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
  /** Starts a subscription mode switch. Rejects with COORDINATION_UNAVAILABLE if the outcome is unknown. */
  setMode(to: SubscriptionMode): Promise<ModeAnswer>
}

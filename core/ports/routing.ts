import type { ClientId, Incarnation, NodeId } from '../ids.ts'
import type { MessageId, Publication } from '../publication.ts'
import type { QoS } from '../qos.ts'
import type { TraceSource } from './tracing.ts'
import type { BacklogEntry, Eligibility } from '../shared-members.ts'
import type { RemoteNodeInterest } from './remote-node-interest.ts'
import type { StatusOrder } from './retained.ts'
import type { RoomWatch } from './room-watch.ts'

/** Delivery options for one subscriber: its matching subscription, or the merge of several overlapping ones. */
export interface LocalMatch {
  readonly subscriber: LocalDelivery
  /** The highest QoS of all matching subscriptions. */
  readonly qos: QoS
  /** True if every matching subscription has No Local. */
  readonly noLocal: boolean
  /** True if any matching subscription has Retain As Published. */
  readonly retainAsPublished: boolean
  /** Identifiers of all matching subscriptions [MQTT-3.3.4-3]; often empty. */
  readonly subscriptionIdentifiers: readonly number[]
  /** The group name for a shared subscription; undefined for an ordinary one. */
  readonly group?: string | undefined
  /** The shared subscription's filter without `$share/<group>/`. Set whenever `group` is. */
  readonly filter?: string | undefined
  /** The subscriptions that were merged, if there are several. */
  readonly parts?: readonly LocalSubscription[] | undefined
}

/** Creates the subscriber of a slot when the index first needs it, even during a match. Of the index, it may call only `setSubscriber`. */
export type SubscriberLoader = (slot: number) => LocalDelivery

/** An active subscription. The routing index may keep a reference to it until it is removed. */
export interface LocalSubscription extends LocalMatch {
  /** The subscribed filter, without `$share/<group>/` for a shared subscription. */
  readonly filter: string
  /** Name of the shared subscription's group; undefined for an ordinary one. */
  readonly group: string | undefined
  /**
   * Set if subscribed while a migration tail (PROTOCOL 5.4) was pending. Tail messages below this queue position predate the subscription,
   * and do not match it.
   */
  readonly fromPosition?: number | undefined
  /**
   * Set once a subscription that asked for retained messages has begun to read them: the monotonic time from which all members forward
   * its messages. A retained message that was published earlier and arrives later is still delivered (PROTOCOL 10.8).
   */
  routedFromMs?: number | undefined
  /** See `SubscriptionRecord.isRetainedPending`. */
  isRetainedPending?: boolean
}

/** Routing's view of a client session: a destination for publications. */
export interface LocalDelivery {
  readonly clientId: string
  readonly isConnected: boolean
  readonly queuedCount?: number
  /** For a queue partition: the name under which its filters are announced, so peers send only its messages. */
  readonly partitionRoute?: string | undefined
  /** True if a shared subscription message can be sent immediately: the client is connected and keeping up. */
  readonly canTakeShared: boolean
  /** The number of messages from other members' backlogs that can be sent immediately, and that fit into the queue. */
  readonly demand?: number
  /** True if the connected client has stopped acknowledging or reading (PROTOCOL 12.5). Report changes with `LocalIndex.connectionChanged`. */
  readonly isStalled?: boolean
  /** True if the client has so much unread output that QoS 0 messages will soon be dropped. */
  readonly isCongested?: boolean
  /** True if messages beyond `demand` would wait on disk, in a queue that is less than half full. */
  readonly canStoreBacklog?: boolean
  /** True if the queue has space for a page of orphaned messages, and with a connected client also for live ones. */
  readonly canTakeOrphans?: boolean
  /**
   * True if the session can queue this QoS ≥ 1 publication without dropping another. A durable queue also returns true for a publication
   * that it must not refuse, such as one for another partition.
   */
  hasRoomFor(publication: Publication): boolean
  /** If absent, a shared subscription calls `hasRoomFor` for every message. */
  watchRoom?(): RoomWatch<LocalDelivery>
  /** True if a delivery at QoS ≥ 1 would stay on this node indefinitely: the client is offline, or this is a durable queue. */
  addsToBacklog?(publication: Publication): boolean
  /** True for a durable queue at its share of the disk, once pausing its publishers has made no room (PROTOCOL 1.17). */
  readonly refusesPublishers?: boolean
  /** True for a durable queue whose consumers keep up with it. */
  readonly isBeingConsumed?: boolean
  /** True while the session is migrating to another node. */
  readonly isDeparting?: boolean
  /** True if the ACL lets the client receive this topic, through the shared subscription `group` if given. If absent, all topics are allowed. */
  mayRead?(topic: string, group?: string): boolean
  /** Returns the largest `packetBytesOf` a message that the client accepts with these identifiers. If absent, there is no limit. */
  sizeLimit?(subscriptionIdentifiers: readonly number[]): number
  /** True for an offline session whose identity is unknown, so that the ACL may deny a topic that `mayRead` allows. */
  readonly isUnverified?: boolean
  /**
   * Delivers the publication with the options in `match`. Never throws or blocks. Durable state has been appended to the session journal on
   * return. `from` is the forwarding node. It is undefined for a local publication, for a shared subscription, for a QoS 0 packet forwarded
   * verbatim, and for a pending forward that arrived with its publisher's session.
   */
  deliver(publication: Publication, match: LocalMatch, from?: NodeId): void
  /** Delivers a retransmitted publication only if the session may have missed it in a migration or queue resize. */
  deliverIfMissed?(publication: Publication, match: LocalMatch, from?: NodeId): void
  /** The previous owners whose messages the session still awaits after a migration. */
  readonly tails?: readonly unknown[]
  /** Queues a forward that expired before it arrived, but only if the session is migrating away. */
  deliverExpired?(publication: Publication, match: LocalMatch, from?: NodeId): void
}

export interface SharedGroup {
  readonly group: string
  readonly filter: string
  readonly size: number
  readonly connected: number
  /** True if members are connected, and all of those are stalled. */
  readonly isStalled: boolean
  /**
   * Selects the member for the next message: round robin or, with a `ticket` (an integer ≥ 0), searching from the connected member that it
   * selects. Members are preferred in the order of the `eligibility` levels, but with `isKeyed` a busy member counts as ready. Returns
   * undefined if no member is both eligible under `among` and allowed to read the topic. Without `publication`, neither queue space nor the
   * ACL is checked.
   */
  next(
    ticket?: number,
    among?: Eligibility,
    publication?: Publication,
    isKeyed?: boolean,
  ): LocalMatch | undefined
  /** Returns the member that `next` would select, without advancing the rotation. */
  readonly peek: SharedGroup['next']
  /** Returns the member to which the message's key belongs, even if its queue is full. It is connected, is not stalled, and `mayTakeOver`. */
  ownerOf(message: BacklogEntry): LocalDelivery | undefined
  /** Returns the members that can be sent a message immediately. */
  readyMembers(): LocalSubscription[]
  /** Whether a member that `mayTakeOver` the message, connected or not, `canTakeOrphans`. Undefined if there is no such member. */
  hasSpaceFor(message: BacklogEntry): boolean | undefined
}

/** The decision on a waiting shared-subscription message: move it to a node, skip it, or ask again soon because the members are busy. */
export type MoveDecision = { readonly nodeId: NodeId } | 'stay' | 'wait'

/** A number of messages of one shared subscription. */
export interface GroupMessages {
  readonly target: SharedTarget
  /** The topic of one of the messages, with which routing finds the group. */
  readonly topic: string
  readonly count: number
}

/** Finds other members for the messages that wait in a member's session (PROTOCOL 12.6). */
export interface MovePlanner {
  /** True under the `sticky` and `hash-topic` strategies. */
  readonly isKeyed: boolean
  /**
   * Resolves with one decision per publication, of which there must be at least one. Never rejects. With `skippedKeys`, a key whose member
   * has no space is added to that set, and the messages of all keys in it stay instead of waiting.
   */
  plan(
    source: LocalDelivery,
    target: SharedTarget,
    publications: readonly Publication[],
    skippedKeys?: Set<number>,
  ): Promise<readonly MoveDecision[]>
  /**
   * Returns a value that changes when the keys of the group may have changed their members, or undefined if no member is working. `topic`
   * is that of any of the group's messages.
   */
  membership(source: LocalDelivery, target: SharedTarget, topic: string): string | undefined
  /** Resolves with false if one of these orphaned messages, of which there must be at least one, could only go to full or unreachable members. */
  hasSpace(target: SharedTarget, publications: readonly Publication[]): Promise<boolean>
  /** Returns true if none of these groups has a member left, and then counts their messages as dropped. */
  abandon(groups: readonly GroupMessages[]): boolean
}

/** Member counts of a shared subscription on this node. */
export interface LocalGroup {
  readonly group: string
  readonly filter: string
  /** Number of local members, connected or not; at least 1. */
  readonly members: number
  readonly connected: number
  /** See `SharedGroup.isStalled`. */
  readonly isStalled?: boolean | undefined
}

/** Index of the subscriptions of this node's clients. */
export interface LocalIndex {
  /**
   * Adds a subscription, replacing the subscriber's existing one with the same filter and group. Returns true if peers must be notified: it
   * is an ordinary one whose filter was not in `filters` yet, or its group gained a member. Always false for a subscriber with a
   * `partitionRoute`, whose filters are announced as a group.
   */
  add(subscription: LocalSubscription): boolean
  /**
   * Removes a subscription. Returns true if peers must be notified: it was the last ordinary subscription to its filter (1 → 0), or its
   * group lost a member. Returns false for an unknown subscription, and for a filter that only queue partitions had.
   */
  remove(filter: string, group: string | undefined, subscriber: LocalDelivery): boolean
  /**
   * Stores all subscriptions of a subscriber compactly and returns their slot; they keep matching as before. They must be ordinary ones
   * without `fromPosition`, with distinct filters. Those not yet in the index are added, and `onAdded` is called where `add` would return
   * true. The subscriber must be unpacked before one of its subscriptions is added or removed.
   */
  pack(
    subscriber: LocalDelivery,
    subscriptions: readonly LocalSubscription[],
    onAdded: (filter: string) => void,
  ): number
  /**
   * A faster `pack` for a new subscriber's stored list, for which `isPlainList` must hold. Returns -1, having added nothing, if a filter
   * already has a subscriber or is the first wildcard filter of its shape.
   */
  adoptList(
    subscriber: LocalDelivery | SubscriberLoader,
    list: string,
    interest: Pick<InterestListener, 'added' | 'addedExact'>,
  ): number
  /** Replaces the `SubscriberLoader` of a slot with the subscriber that it stands for. */
  setSubscriber(slot: number, subscriber: LocalDelivery): void
  /** Returns copies of the packed subscriptions, in their original order. */
  readPacked(slot: number): readonly LocalSubscription[]
  /** Reverses `pack`, frees the slot, and returns the subscriptions. */
  unpack(slot: number): readonly LocalSubscription[]
  /** Returns the shared subscription's local member counts, or undefined if it has no members here. */
  sharedGroup(
    group: string,
    filter: string,
  ): Pick<SharedGroup, 'size' | 'connected' | 'isStalled'> | undefined
  /** True if a local queue partition has this `partitionRoute` and filter. */
  hasPart(partitionRoute: string, filter: string): boolean
  /** Called when a group member connects, disconnects, stalls or recovers. Peers must be notified. */
  connectionChanged(group: string, filter: string, subscriber: LocalDelivery): void
  /**
   * Returns one match per subscriber that has a matching ordinary subscription and may read the topic. The index owns the result: it is
   * valid until the next change and must not be modified. `mayCache` is false for a topic that is unlikely to be matched again soon.
   */
  match(topic: string, mayCache?: boolean): readonly LocalMatch[]
  /** Returns the matching shared subscriptions. The index owns the result, as for `match`. */
  matchShared(topic: string): readonly SharedGroup[]
  /** Clears cached matches. Call when read permissions change. */
  clearMatchCache(): void
  /**
   * Snapshot of the distinct filters of ordinary subscriptions, in no order, without those that only queue partitions have used. Taking it
   * copies only references, and later changes do not affect it, so it can be read across several turns.
   */
  filters(): Iterable<string>
  /** Yields the local shared subscriptions, and the filters of queue partitions by `partitionRoute`, unordered. */
  groups(): Iterable<LocalGroup>
  /** Number of distinct filters. A shared subscription's filter counts once per group. */
  readonly filterCount: number
  readonly subscriptionCount: number
  /** Number of members of all shared subscriptions; they are included in `subscriptionCount`. */
  readonly sharedSubscriptionCount: number
}

/** Notified of every change in this node's interest that peers must learn about. */
export interface InterestListener {
  /** Called for the first ordinary subscription to this filter on this node (0 → 1). */
  added(filter: string): void
  /** A faster `added` for filters without wildcards that share a prefix. Returns false if `added` must be called for each instead. */
  addedExact?(prefix: string, suffixes: readonly string[]): boolean
  /**
   * Called when the last ordinary subscription to this filter is removed (1 → 0). With `mayReturn`, its client is likely to subscribe here
   * again soon, so the filter may linger (PROTOCOL 8.7).
   */
  removed(filter: string, mayReturn?: boolean): void
  /**
   * Called with a shared subscription's new local member counts. `members` is 0 after the last one leaves. A queue partition's filter is
   * announced the same way, with its `partitionRoute` as `group`.
   */
  groupChanged(group: string, filter: string, members: number, connected: number, isStalled?: boolean): void
  /** True if the subscription may need a new pattern, and the tenant has used its share of `limits.interestPatternsMax`. */
  exceedsShare?(tenant: string, filter: string, group: string | undefined): boolean
}

/** A shared subscription with members on other nodes. */
export interface RemoteGroup {
  readonly group: string
  readonly filter: string
  /** Connected members per node (rounded by `announcedMembers`), plus 1 for a node that is in `offline`. */
  readonly members: ReadonlyMap<NodeId, number>
  /** Rounded member counts of the nodes whose members are all offline or stalled; absent if no such node is known. */
  readonly offline?: ReadonlyMap<NodeId, number> | undefined
}

/** Index of the other nodes' interest. */
export interface RemoteIndex {
  /** Returns a node's writable interest, which is valid until `clear`. A new node starts as unknown. */
  node(nodeId: NodeId): RemoteNodeInterest
  clear(nodeId: NodeId): void
  /** Nodes whose interest, including shared subscriptions, is unknown. Valid until the next change. */
  readonly unknownNodes: readonly NodeId[]
  /**
   * Returns the nodes that may have a matching ordinary filter, plus those whose interest is unknown; for queue partitions, see
   * `matchParts`. There are no false negatives. If `limits.wildcardVisitsMax` is exceeded, it also includes every node that may have a
   * matching pattern, such as a shared subscription. The result is valid until the next change and must not be modified.
   */
  match(topic: string): readonly NodeId[]
  /** Returns the matching queue partitions with their nodes; none if `matchShared` returns undefined, as `match` then has those nodes. */
  matchParts(topic: string): readonly RemoteGroup[]
  /**
   * Returns the matching shared subscriptions and their known remote members, without false positives. The result is valid as for `match`.
   * It is undefined only if `limits.wildcardVisitsMax` was exceeded; `match` then includes every node that may have a matching pattern.
   */
  matchShared(topic: string): readonly RemoteGroup[] | undefined
}

/**
 * Tracks what a publisher's acknowledgement waits for. Call `expect` once per party that must accept, and `settle` when it has. The
 * acknowledgement is not sent until all have settled and the journal has committed the sequence from `requireCommitted`.
 */
export interface Acceptance {
  expect(): void
  settle(): void
  /** Raises the journal sequence that must be committed first. */
  requireCommitted(storeSequence: number): void
  /**
   * Journal sequence that must be committed before this publication, or any queued after it, is sent to a peer.
   * Infinity until it is known, which is before the end of the current turn. 0 or absent means no wait.
   */
  sendAfter?: number
  /** Rejects a publish to a full or unknown queue, before `settle`. Set only if the topic is a queue's and the publisher can be told. */
  readonly refuse?: ((why: 'full' | 'unknown') => void) | undefined
  /** Set once the publication has been refused. */
  readonly refusal?: { readonly detail: string } | undefined
  /** Called after the acknowledgement has been written, if it ever is. */
  afterwards?: (() => void) | undefined
  /** Called when a destination peer's queue is full. Stop reading from the publisher until `PeerForwarder.onWritable`. */
  onFull?(): void
  /**
   * Pauses the publisher until a matching `releaseHold`, independently of `expect` and `settle`. Absent, or without effect, if the
   * publisher cannot be paused. Both calls get the same `filters`.
   */
  hold?(filters: HoldFilters): void
  releaseHold?(filters: HoldFilters): void
}

/** Topic filters that cover all subscriptions of the slow subscribers for which a publisher is held. Empty if they may match any topic. */
export type HoldFilters = readonly string[]

/**
 * A publisher paused for a slow subscriber: its acknowledgement and its next QoS ≥ 1 PUBLISH wait until each `hold` is matched by a
 * `releaseHold`. If the message came from a peer's outbox, that outbox is paused instead.
 */
export type HeldPublisher = Required<Pick<Acceptance, 'hold' | 'releaseHold'>>

/** Pauses publishers, for a bounded time, while a connected subscriber's queue is at its limit. */
export interface BackPressure {
  /** True if a delivery in this event loop turn, since the last `hold`, took a connected subscriber's queue beyond its limit. */
  readonly isDue: boolean
  /** Pauses the publisher until those subscribers have space, disconnect or time out. */
  hold(publisher: HeldPublisher): void
}

/**
 * A pending forward: a QoS ≥ 1 publication in an outbox. Unless it is for a shared subscription, it migrates with its publisher's session
 * so that the client's later publications cannot overtake it.
 */
export interface PendingForward {
  readonly nodeId: NodeId
  /** Expiry time on this node's timeline; undefined if the message never expires. */
  readonly expiresAtMs: number | undefined
  /** The encoded forward frame (routing/WIRE.md). */
  readonly frame: Uint8Array
}

export interface SharedTarget {
  readonly group: string
  readonly filter: string
  /** For a forwarded message: which members are eligible to receive it. Absent means any member. */
  readonly among?: Eligibility | undefined
}

/** Keeps a client's QoS 0 messages in order when it changes nodes (PROTOCOL 5.11). */
export interface PublisherOrder {
  /** Call when a connection that has published at QoS 0 has ended. */
  publisherLeft(clientId: ClientId): void
  /** True from `publisherLeft` until the other nodes have confirmed the client's QoS 0 messages, or their links are lost. */
  isInTransit(clientId: ClientId): boolean
  /** Calls `done`, possibly at once, when nothing that the client publishes on the node `to` can overtake those messages. */
  whenOrdered(clientId: ClientId, to: NodeId, done: () => void): void
}

/** The part of forwarding between nodes that sessions and queues use when they migrate. */
export interface Forwarder {
  readonly order: PublisherOrder
  /**
   * Returns the publisher's messages in the outboxes, except those for shared subscriptions, in publish order per node, or undefined if
   * there are none. Resolves to an empty list beyond `limits.pendingForwardsMax` or `pendingForwardBytesMax`, or if an outbox cannot be
   * read. Never rejects.
   */
  pendingForwardsOf(publisher: ClientId): Promise<readonly PendingForward[]> | undefined
  /**
   * Asks every peer to flush the QoS ≥ 1 publications it holds for this node, including its outbox. Calls back, never synchronously, once
   * each live peer confirms that all were accepted here, rerouted, expired or dropped. `unflushed` lists offline nodes that may return and have
   * not confirmed. Calls back again whenever one of those confirms or is forgotten; the last call, which may never come, has an empty list.
   */
  whenFlushed(onProgress: (unflushed: readonly NodeId[]) => void): void
}

/** Routing entry point for messages published on this node. */
export interface PublishRouter {
  /** True if `publish` would store this QoS ≥ 1 publication here: for an offline client, in a durable queue, or in an outbox. */
  addsToBacklog(publication: Publication): boolean
  /** Returns another node that would have to store this QoS ≥ 1 publication, and has reported that it has no space for it. */
  peerWithoutSpace(publication: Publication): NodeId | undefined
  /** True if the publication would be stored in a queue or outbox of this node that `DiskShare.refuses`. */
  reachesFullBacklog(publication: Publication): boolean
  /** Routes synchronously to local subscribers and peers. `acceptance` is undefined if and only if QoS is 0. */
  publish(publication: Publication, acceptance: Acceptance | undefined): void
  /**
   * Routes a publication again under its existing id, because peers may have missed it. Local ordinary subscribers get it only through
   * `deliverIfMissed`, unless another node routed it first (`isFromElsewhere`) and its id is new here. Call inside a journal batch.
   */
  repeat(publication: Publication, acceptance: Acceptance, isFromElsewhere: boolean): void
  /**
   * Sends the pending forwards from the publisher's old owner, with their ids, ahead of the publisher's new publications. The old owner
   * sends them too; receivers deduplicate by id.
   */
  takeOver(publisher: ClientId, forwards: readonly PendingForward[], acceptance: Acceptance): void
  /**
   * Returns the last id that this incarnation assigned, if any, then the highest id received directly from each other recent incarnation,
   * most recently heard first. Wills and forwards to shared subscriptions do not count as received, nor reserved ids as assigned. Lower
   * numbers routed to this node have normally arrived or been dropped.
   */
  receivedUpTo(): readonly MessageId[]
  /**
   * Like `receivedUpTo`, but includes relayed messages: those not received directly from the incarnation that assigned their id. Lower
   * numbers may therefore be missing.
   */
  seenUpTo(): readonly MessageId[]
  readonly local: LocalRouting
  readonly self: NodeId
  /**
   * Reroutes a message that has left its member's session, under a new id, to another member of the shared subscription: on `nodeId` if
   * given, and otherwise on any node. If no member is left, the message is dropped and counted. A QoS 2 message that an earlier incarnation
   * rerouted is sent to the same node under the same id, so that it is delivered once.
   */
  reassignShared(
    publication: Publication,
    target: SharedTarget,
    acceptance: Acceptance,
    nodeId?: NodeId,
  ): void
  readonly moves: MovePlanner
  /** Reserves an id for a will, which any node may publish later. Returns undefined before the node has joined. */
  reserveId(): MessageId | undefined
}

/** The part of routing that involves no other node. */
export interface LocalRouting {
  /** Routes one of the broker's own messages to local subscribers only. */
  deliver(publication: Publication): void
  /** Returns the remembered ids of relayed messages (see `PublishRouter.seenUpTo`), except wills, that are above those of `receivedUpTo`. */
  receivedBeyond(): readonly MessageId[]
  /** Call before a new subscription is journaled, so that it gets no earlier forward that is resent after a crash (PROTOCOL 6.2). */
  noteSubscription(): void
  readonly wills: StatusOrder
  readonly point: TraceSource
  /**
   * Registers a shared-subscription member that is migrating away. Until `memberGone`, if its group has no other local member, it can still
   * receive the messages that peers forward to all groups here, as they do while they do not know this node's interest.
   */
  memberLeaves(member: LocalSubscription): void
  /** Undoes `memberLeaves`. Unknown subscribers are ignored. */
  memberGone(subscriber: LocalDelivery): void
}

/** Which members must have applied a change: all linked members, a majority of members, or all members. */
export type AppliedLevel = 'settled' | 'quorum' | 'all'

/** Waits until a subscription has taken effect on other nodes (PROTOCOL 1.4). */
export interface RouteBarrier {
  /**
   * Calls `done` once, never synchronously: with true when the members required by `level` have applied all of this node's interest changes
   * so far, or with false after `timeoutMs` (at once beyond `limits.barrierWaitsMax`). The timeout excludes batching delays.
   * Completes promptly if there are no other members. A non-member incarnation that may be running on peer leases counts as a member that
   * is unlinked and applies nothing.
   */
  whenApplied(level: AppliedLevel, timeoutMs: number, done: (isApplied: boolean) => void): void
  /**
   * True if every interest change made up to `timeMs` on this node's clock has reached `level`, by default `all`. It may stay true when
   * a member joins later and has applied nothing yet.
   */
  isAppliedUpTo(timeMs: number, level?: AppliedLevel): boolean
  /**
   * Runs a step of a migration that changes this node's interest. While many sessions migrate, these changes may wait for a later batch,
   * because the old owner routes to the session meanwhile. Any other change or `whenApplied` call ends the wait.
   */
  migrating<T>(step: () => T): T
}

/** The version of a peer's interest that is in effect here, for status displays. */
export interface RemoteInterestStatus {
  readonly nodeId: NodeId
  readonly incarnation: Incarnation
  readonly sequence: number
  readonly filters: number
  readonly known: boolean
}

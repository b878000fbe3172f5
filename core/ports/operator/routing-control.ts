import type { Incarnation, NodeId } from '../../ids.ts'
import type { QoS } from '../../qos.ts'

/** A hypothetical message whose routing is explained without publishing it. */
export interface ExplainQuery {
  /** A valid topic name. */
  readonly topic: string
  readonly qos: QoS
  /** The publisher's client id, for No Local and sticky shared subscriptions; empty if unspecified. */
  readonly publisher: string
}

/** A possibly truncated list. `total` includes the omitted items. */
export interface Bounded<T> {
  readonly items: readonly T[]
  readonly total: number
}

/** A session on the queried node whose subscriptions match the message. */
export interface LocalRecipient {
  readonly clientId: string
  /** The session's matching non-shared filters, at most `limits.explainedReasonsMax`. */
  readonly filters: readonly string[]
  /** The delivery QoS: the lower of the message's QoS and the highest subscribed QoS. */
  readonly qos: QoS
  /** True if every matching subscription has No Local. */
  readonly noLocal: boolean
  /** True if No Local would suppress the delivery, because this client is the publisher. */
  readonly isSkipped: boolean
  /** True if the ACL would deny the delivery. */
  readonly isDenied: boolean
}

/** Why a message would be forwarded to a node. */
export type RouteReason =
  /** The node has a non-shared subscription with this wildcard filter, or a queue partition with this filter. */
  | { readonly kind: 'pattern'; readonly filter: string }
  /** The node's Bloom filter contains the topic, or a hashed wildcard filter that matches it, so it probably has a subscriber. */
  | { readonly kind: 'exact'; readonly falsePositiveRate: number }
  /** The node has members of a matching shared subscription. */
  | { readonly kind: 'group'; readonly group: string; readonly filter: string; readonly members: number }
  /** The node's interest is unknown, so it receives every message. */
  | { readonly kind: 'unknown' }
  /** Wildcard matching hit its limit, so every node with a wildcard receives the message. */
  | { readonly kind: 'cut' }

/** The queried node's routing state for one peer. */
export interface PeerRoute {
  readonly nodeId: NodeId
  /** Undefined if the peer is not a member but its interest is still kept. */
  readonly incarnation: Incarnation | undefined
  /** Sequence number of the peer's last interest change applied here. */
  readonly sequence: number | undefined
  readonly isKnown: boolean
  readonly presence: 'member' | 'away' | 'forgotten'
  readonly isLinkUp: boolean
  /** Number of QoS ≥ 1 publications that the peer has yet to accept. */
  readonly waiting: number
  readonly outboxMessages: number
  readonly outboxBytes: number
  /** True if the peer is lagging or offline, so its QoS ≥ 1 messages go through an outbox on this node's disk. */
  readonly isThroughOutbox: boolean
}

export interface RecipientNode extends PeerRoute {
  readonly reasons: readonly RouteReason[]
  readonly reasonsLeftOut: number
}

/** A matching shared subscription. One member in the cluster would receive the message. */
export interface GroupChoice {
  readonly group: string
  readonly filter: string
  readonly members: readonly {
    readonly nodeId: NodeId
    /** Number of connected members, or of all members if none is connected. Peers round large counts down (`announcedMembers`). */
    readonly members: number
    readonly isConnected: boolean
    readonly isLive: boolean
  }[]
  /** The node that would be selected next; undefined if no node is eligible or the selection cannot be predicted. */
  readonly chosenNode: NodeId | undefined
  /** Equals `clientHere` if the selected node is the queried node; otherwise undefined. */
  readonly chosenClient: string | undefined
  /** The group member that this node would pick among its own clients; undefined if it has none or picks at random. */
  readonly clientHere: string | undefined
  /** Human-readable reason for the selection. */
  readonly because: string
}

export interface RetainedFact {
  readonly bytes: number
  readonly qos: QoS
  /** Wall clock ms; undefined if the message never expires. */
  readonly expiresAtMs: number | undefined
}

/** Where a message would be routed if it were published on the queried node now. */
export interface Explanation {
  readonly topic: string
  readonly qos: QoS
  readonly local: Bounded<LocalRecipient>
  readonly nodes: Bounded<RecipientNode>
  readonly groups: Bounded<GroupChoice>
  /** Number of other nodes that would not receive the message, except as the node chosen for a shared subscription. */
  readonly nodesLeftOut: number
  /** The topic's retained message on this node. */
  readonly retained: RetainedFact | undefined
  /** Human-readable list of what the publisher's acknowledgement would wait for; empty at QoS 0. */
  readonly waitsFor: readonly string[]
}

/** Statistics of the local copy of a peer's Bloom filter of exact and hashed wildcard filters. A large Bloom filter is only sampled. */
export interface ExactTable {
  /** The Bloom filter has 2^bits positions. */
  readonly bits: number
  /** Number of positions that are set. */
  readonly setPositions: number
  /** Number of topic filters, estimated from `setPositions`. */
  readonly estimatedFilters: number
  /** Probability of a false match when looking up one topic filter that the peer does not have. */
  readonly falsePositiveRate: number
}

export interface NodeRoutes {
  readonly nodeId: NodeId
  /** True for the queried node. */
  readonly isSelf: boolean
  readonly incarnation: Incarnation | undefined
  readonly sequence: number | undefined
  readonly isKnown: boolean
  readonly isMember: boolean
  /** Number of wildcard filters, shared subscriptions and queue partition filters; for a peer, without hashed wildcard filters. */
  readonly patterns: number
  /** Number of filters that `patterns` does not count; undefined for a peer that is not a member. */
  readonly exactFilters: number | undefined
  /** Undefined for the queried node, which holds the filters themselves, and for a peer whose interest is unknown. */
  readonly table: ExactTable | undefined
}

/** A wildcard filter, shared subscription or queue partition filter on a node. */
export interface RoutePattern {
  readonly nodeId: NodeId
  /** Undefined for ordinary subscriptions; for a queue partition, its `partitionRoute`. */
  readonly group: string | undefined
  readonly filter: string
  /** The node's number of members for a shared subscription, otherwise 1. A peer's members are counted as in `GroupChoice`. */
  readonly members: number
}

export interface RoutesQuery {
  /** If set, only the patterns of the given node are listed. */
  readonly nodeId: NodeId | undefined
  /** Number of patterns to skip. */
  readonly offset: number
  /** Maximum number of patterns, ≥ 1. */
  readonly limit: number
}

export interface RouteTable {
  readonly nodes: readonly NodeRoutes[]
  /** `total` counts only the patterns of the requested nodes. */
  readonly patterns: Bounded<RoutePattern>
}

export interface FilterHolder {
  readonly nodeId: NodeId
  readonly isSelf: boolean
  /** The node's number of members for a shared subscription, otherwise 1. A peer's members are counted as in `GroupChoice`. */
  readonly members: number
  /** False if the result comes from the node's Bloom filter and may be a false positive. */
  readonly isCertain: boolean
  /** False positive rate of that node's Bloom filter; 0 if `isCertain`. */
  readonly falsePositiveRate: number
}

/** Operator queries about routing. They leave round-robin positions and route caches unchanged. */
export interface RoutingControl {
  /** Returns why a topic name is invalid, completing "the topic …", or undefined. Reserved topics count as valid. */
  topicFault(topic: string): string | undefined
  /** Like `topicFault`, for a filter, which may be shared. */
  filterFault(filter: string): string | undefined
  explain(query: ExplainQuery): Explanation
  routes(query: RoutesQuery): RouteTable
  /** Returns the nodes subscribed to exactly this filter, which must be valid. */
  holders(filter: string): readonly FilterHolder[]
}

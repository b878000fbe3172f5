import type { ClientId, NodeId } from '../../ids.ts'
import type { QoS } from '../../qos.ts'
import type { Page } from './page.ts'

/** A subscription whose filter matches a topic. */
export interface TopicSubscriber {
  readonly clientId: ClientId
  /** As subscribed, including any `$share/…` prefix. */
  readonly filter: string
  readonly qos: QoS
  readonly connected: boolean
  /** True if the client's ACL does not let it read the topic. */
  readonly denied: boolean
}

export interface SessionRemoval {
  readonly clientId: ClientId
  /** Removes only this subscription, instead of the whole session. */
  readonly filter?: string | undefined
  readonly dryRun: boolean
}

/** What a removal discarded, or would discard. */
export interface RemovalCounts {
  readonly connected: boolean
  readonly subscriptions: number
  readonly queued: number
}

/** `internal`: the session of a queue or an in-process client. `unavailable`: the session is migrating, or the node is suspended. */
export type RemovalRefusal = 'no-session' | 'no-subscription' | 'internal' | 'unavailable'

export interface NewSubscription {
  readonly clientId: ClientId
  /** Must have no `subscriptionFault`. */
  readonly filter: string
  readonly qos: QoS
}

/** `unconfirmed`: the subscription exists, but not every member has confirmed its route. */
export type SubscriptionOutcome =
  | { readonly connected: boolean; readonly qos: QoS; readonly retainedSkipped: boolean }
  | { readonly refused: string }
  | RemovalRefusal
  | 'unconfirmed'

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
  /** Like `remove`, and also waits until the subscription is routed. */
  subscribe(wanted: NewSubscription): Promise<SubscriptionOutcome | { readonly owner: NodeId }>
}

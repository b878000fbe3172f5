import type { ClientId } from '../../ids.ts'
import type { QoS } from '../../qos.ts'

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

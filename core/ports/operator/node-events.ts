import type { NodeId } from '../../ids.ts'
import type { Publication } from '../../publication.ts'
import type { Acceptance } from '../routing.ts'
import type { ClientEvents } from './client-events.ts'
import { receiptEvents } from './receipts.ts'

/** The event names that a webhook can subscribe to. */
export const webhookEvents = [
  'client.connected',
  'client.disconnected',
  'client.taken-over',
  'client.refused',
  'session.ended',
  'subscription.made',
  'subscription.removed',
  'node.joined',
  'node.left',
  'message.published',
  ...receiptEvents,
] as const

export type WebhookEvent = (typeof webhookEvents)[number]

/** Receives the events of this node. Its methods never throw or block. */
export interface NodeEvents extends ClientEvents {
  /** Reports that this node has joined, or that a node has left. `NodeEventReporter` picks the member that reports a departure. */
  nodeChanged(event: 'node.joined' | 'node.left', nodeId: NodeId): void
  /**
   * Called just before this node routes a message published on it, including wills, admin messages and dead letters, but not `$SYS`
   * statistics. Undefined if the implementation never needs messages, which keeps the call off the publish path.
   */
  readonly published?: ((publication: Publication, acceptance: Acceptance | undefined) => void) | undefined
}

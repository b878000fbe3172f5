import type { QoS } from '../../core/qos.ts'
import type { OutgoingMessage, ReceivedMessage } from '../mqtt/in-process/messages.ts'

/** Handles one message, which is acknowledged on success. An error is logged, and a durable queue then retries. */
export type MessageHandler = (message: ReceivedMessage) => unknown

export interface SubscribeOptions {
  /** Maximum QoS of deliveries. Default: 1. */
  readonly qos?: QoS | undefined
  /** Number of messages that the handler may process at a time. Default: 1, which preserves their order. */
  readonly concurrency?: number | undefined
}

export interface Subscription {
  /** Ends the subscription. Running handler calls are not awaited, and their messages not acknowledged. Idempotent. */
  unsubscribe(): Promise<void>
}

/** Publishing and subscribing from the program that embeds a node. Calls wait until the node is ready, and bypass ACLs. */
export interface Messaging {
  /**
   * Publishes to the whole cluster, in call order. At QoS 1 and 2 it resolves when a client would be acknowledged. Rejects with a
   * `GrapevineError`: TOPIC_INVALID, MESSAGE_INVALID, MESSAGE_REFUSED or NODE_UNAVAILABLE.
   */
  publish(message: OutgoingMessage): Promise<void>
  /**
   * Calls `handler` for the matching messages of the whole cluster. `filter` may be a shared subscription or a durable queue. Resolves
   * when a client would get its SUBACK. Rejects with a `GrapevineError`: TOPIC_INVALID, SUBSCRIPTION_REFUSED or NODE_UNAVAILABLE.
   * An invalid handler or option rejects with a `TypeError`.
   */
  subscribe(filter: string, handler: MessageHandler, options?: SubscribeOptions): Promise<Subscription>
}

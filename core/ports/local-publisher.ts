import type { Publication } from '../publication.ts'

/** Why a message was not published. */
export interface Refusal {
  /** An MQTT 5 reason code. */
  readonly reasonCode: number
  readonly detail: string
  /** True if one of the operator's rules or hooks refused the message. */
  readonly isPolicy?: true
  /** The name of the rule that refused the message. */
  readonly rule?: string
  /** Why that rule could not be evaluated. Unlike `detail`, it never quotes the payload; it is absent if there is no such text. */
  readonly ruleError?: string | undefined
  /** True if the broker could not process the message. Unlike a denial, that may change; unlike a limit, it need not. */
  readonly isFailure?: true
}

/**
 * Publishes from inside the broker's process, in call order, with the flow control and guarantees of an MQTT 5 client. It closes when the
 * node stops, has drained, or stays suspended for `suspendHoldMs`, and never reopens, so no message can overtake one that failed.
 */
export interface LocalPublisher {
  /** Resolves once the node accepts messages. Rejects with NODE_UNAVAILABLE if the publisher closes first. */
  readonly ready: Promise<void>
  readonly isClosed: boolean
  /**
   * Resolves when a client would be acknowledged, or at QoS 0 once the message is routed. Rejects with NODE_UNAVAILABLE if the publisher
   * closes first; the message may then have been delivered. The message's buffers must not change afterwards. Its `publisher` is ignored.
   */
  publish(message: Publication): Promise<Refusal | undefined>
  /** Rejects the pending calls with `detail`. */
  close(detail: string): void
}

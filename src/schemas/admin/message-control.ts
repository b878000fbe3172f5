import type { Page } from '../../../core/ports/operator/page.ts'
import type { QoS } from '../../../core/qos.ts'
import type { messageOps, PublishedView, RetainedPageView } from './messages.ts'
import type { ParsedInputOf, Plain } from './operation.ts'

/** A message published by an operator. The topic is valid and not reserved for the broker. */
export interface OperatorMessage {
  readonly topic: string
  readonly payload: Uint8Array
  readonly qos: QoS
  readonly retain: boolean
}

/**
 * `accepted`: routed and, at QoS ≥ 1, accepted by or spooled for every affected node, except an offline one whose outbox has no space.
 * `under-way`: published, but not accepted within three seconds. `no-queue`: the target durable queue does not exist or, at QoS ≥ 1,
 * is full or has no route from this node; with `retain`, such a message is still retained on this node.
 *
 * With the other outcomes nothing was published. `not-serving`: the node is not serving or is suspended. `too-large`: above the size limit
 * for clients. `not-retained`: retained messages are disabled. `no-room`: no space for another retained message. `topicFault`: why the
 * topic is invalid or reserved. `refusal`: why a rule or hook refused the message. `no-space`: the node is low on disk or memory.
 */
export type PublishOutcome =
  | 'accepted'
  | 'under-way'
  | 'not-serving'
  | 'too-large'
  | 'not-retained'
  | 'no-room'
  | 'no-space'
  | 'no-queue'
  | { readonly topicFault: string }
  | { readonly refusal: string }

/** What the hook and the rules have done with a message that they did not refuse. */
export type PublishChanges = Pick<PublishedView, 'dropped' | 'routedTopic'>

export type RetainedQuery = Omit<ParsedInputOf<typeof messageOps.listRetained>, 'next'>
/** `publishedAtMs` is by the wall clock of the ingress node. */
export type RetainedMessage = Plain<RetainedPageView['messages'][number]>

/** A retained message. `payload` is undefined if it could not be read from disk or fetched from another node. */
export interface WholeRetained extends RetainedMessage {
  readonly payload: Uint8Array | undefined
}

/** Operator commands for publishing and for inspecting retained messages. */
export interface MessageControl {
  /** With `isDeletion`, the message skips the rules and the hook. Otherwise their effects are written to `changes`. */
  publish(message: OperatorMessage, isDeletion?: boolean, changes?: PublishChanges): Promise<PublishOutcome>
  retained(query: RetainedQuery): Page<RetainedMessage>
  /** Returns the next page, or undefined if the cursor is unknown. */
  moreRetained(next: string): Page<RetainedMessage> | undefined
  retainedAt(topic: string): Promise<WholeRetained | undefined>
}

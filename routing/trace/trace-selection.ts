/**
 * Chooses the messages and recipients that one trace shows on this node, and remembers them, so that a later outcome finds its message.
 * Everything that it remembers is bounded by the trace's `count`, or by `limits.traceSpansMax`.
 */
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import type { ClientId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { TraceContext, TracedMessage, TraceRequest } from '../../core/ports/tracing.ts'
import { queuedOriginOf } from '../../core/queued-origin.ts'
import { topicMatches } from '../../core/topic.ts'

/** The span to which a message's deliveries belong. It has no `spanId` if the trace did not see the message arrive on this node. */
export type DeliveryParent = Pick<TraceContext, 'traceId'> & Partial<TraceContext>

interface FollowedMessage {
  readonly parent: DeliveryParent
  /** True if the message is followed only because the trace's client receives it. */
  readonly isForClientOnly: boolean
  readonly recipients: Set<string>
}

export class TraceSelection {
  readonly #request: TraceRequest
  /** Messages that were published on this node. */
  #publishedCount = 0
  /** Messages that this node has traced in any way. */
  #seenCount = 0
  /** The trace ids that other nodes have chosen, although this node could not tell from the topic. */
  readonly #announced = new Set<string>()
  readonly #followedById = new Map<string, FollowedMessage>()
  readonly #followedWithoutId = new WeakMap<TracedMessage, FollowedMessage>()

  constructor(request: TraceRequest) {
    this.#request = request
  }

  /** Decides about a message that is published here. `sent` is the message before the hook and the rules. */
  takesPublished(topic: string, sent: TracedMessage): boolean {
    const { clientId = sent.publisher, count } = this.#request
    if (this.#publishedCount >= count || clientId !== sent.publisher) return false
    if (!this.#matches(topic) && !this.#matches(sent.topic)) return false
    this.#publishedCount++
    this.#seenCount++
    return true
  }

  /** True if another node can tell from the topic that a traced forward belongs to this trace. */
  isEvidentFrom(topic: string): boolean {
    return this.#request.clientId === undefined && this.#matches(topic)
  }

  announce(traceId: string): void {
    evictOldest(this.#announced.add(traceId), limits.traceSpansMax)
  }

  takesForward(topic: string, traceId: string): boolean {
    if (!this.isEvidentFrom(topic) && !this.#announced.has(traceId)) return false
    this.#seenCount++
    return true
  }

  /** True if a delivery on this topic could begin to be followed. */
  mayFollow(topic: string): boolean {
    return this.#seenCount < this.#request.count && this.#matches(topic)
  }

  /** Follows the deliveries of a message that this trace has taken. */
  follow(message: TracedMessage, parent: DeliveryParent): void {
    if (this.#find(message) === undefined) this.#add(message, parent, false)
  }

  /**
   * Follows a message that is first seen at its delivery: one from a backlog or the retained store, or any message to the trace's client.
   * `newTraceId` is called only then.
   */
  followFromDelivery(message: TracedMessage, recipient: string, newTraceId: () => string): void {
    const { clientId = recipient } = this.#request
    const { publisher } = queuedOriginOf(message)
    if (clientId !== recipient && clientId !== publisher) return
    if (!this.mayFollow(message.topic) || this.#find(message) !== undefined) return
    this.#seenCount++
    const isForClientOnly = this.#request.clientId !== undefined && clientId !== publisher
    this.#add(message, { traceId: newTraceId() }, isForClientOnly)
  }

  /** Returns undefined if the trace does not show this recipient of the message. */
  parentOf(message: TracedMessage, recipient: ClientId): DeliveryParent | undefined {
    const followed = this.#find(message)
    if (followed === undefined) return undefined
    const { parent, isForClientOnly, recipients } = followed
    if (recipient === this.#request.clientId || recipients.has(recipient)) return parent
    if (isForClientOnly || recipients.size >= limits.traceRecipientsMax) return undefined
    recipients.add(recipient)
    return parent
  }

  #matches(topic: string): boolean {
    const { filter } = this.#request
    return filter === undefined || topicMatches(filter, topic)
  }

  #find(message: TracedMessage): FollowedMessage | undefined {
    const key = messageKeyOf(message)
    return key === undefined ? this.#followedWithoutId.get(message) : this.#followedById.get(key)
  }

  #add(message: TracedMessage, parent: DeliveryParent, isForClientOnly: boolean): void {
    const followed = { parent, isForClientOnly, recipients: new Set<string>() }
    const key = messageKeyOf(message)
    if (key === undefined) this.#followedWithoutId.set(message, followed)
    else evictOldest(this.#followedById.set(key, followed), limits.traceSpansMax)
  }
}

/** Identifies a message in the whole cluster. Undefined at QoS 0. */
export function messageKeyOf({ id }: Pick<TracedMessage, 'id'>): string | undefined {
  return id && `${id.incarnation}/${id.number}`
}

import type { MessageRef } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { packetIdOf, type QueuedMessage } from '../../mqtt/session/delivery-queue.ts'
import type { Session } from '../../mqtt/session/session.ts'
import type { QueueDeliveries } from '../../mqtt/session/session-client.ts'

const TOO_LARGE = "the message exceeds the consumer's Maximum Packet Size"

/** A client's subscription to a queue. */
export interface DeliveryOwner {
  readonly subscriptionIdentifiers: readonly number[]
  /** `reasonCode` comes from the PUBACK or the acknowledgement topic; undefined if the message exceeds the client's Maximum Packet Size. */
  answered(delivery: MessageRef, reasonCode: number | undefined, error?: string): void
}

/** A queue message delivered to one subscription. */
export interface ClientDelivery {
  readonly owner: DeliveryOwner
  readonly delivery: MessageRef
  /** The message as sent to the client, with the queue's user properties. */
  readonly publication: Publication
  /** The id for acknowledging on a topic; undefined if PUBACK settles the message. */
  readonly messageId: string | undefined
  /** True if PUBACK only frees the packet identifier: the client has responded on a topic, or the subscription has ended. */
  readonly isSettled?: boolean
}

/**
 * The queue messages that one client holds, and those that wait for room in its Receive Maximum [MQTT-3.3.4-9].
 *
 * The session's own delivery queue lends packet identifiers to these messages but does not store them.
 */
export class SessionDeliveries implements QueueDeliveries {
  readonly #session: Session
  /** Messages awaiting PUBACK, by packet identifier. */
  readonly #awaitingPuback = new Map<number, ClientDelivery>()
  /** Messages awaiting a response on a topic, by message id. */
  readonly #awaitingTopicAck = new Map<string, ClientDelivery>()
  #waiting: ClientDelivery[] = []

  constructor(session: Session) {
    this.#session = session
    session.queue.reservedPacketIds = this.#awaitingPuback
  }

  get hasRoom(): boolean {
    const { client, queue } = this.#session
    return client !== undefined && this.#waiting.length === 0 && queue.inflightCount < client.inflightMax
  }

  /** The messages that await PUBACK, with their packet identifiers. */
  inflightMessages(): Iterable<readonly [packetId: number, message: ClientDelivery]> {
    return this.#awaitingPuback
  }

  deliver(message: ClientDelivery): void {
    if (this.#waiting.length > 0 || !this.#send(message)) this.#waiting.push(message)
  }

  answered(packetId: number, reasonCode: number, error?: string): boolean {
    const sent = this.#awaitingPuback.get(packetId)
    if (sent === undefined) return false
    this.#awaitingPuback.delete(packetId)
    const { owner, delivery, messageId, isSettled } = sent
    if (isSettled === true) return true
    if (messageId === undefined || reasonCode >= 0x80) owner.answered(delivery, reasonCode, error)
    else this.#awaitingTopicAck.set(messageId, sent)
    return true
  }

  /** Settles a message acknowledged by topic, as if by a PUBACK code. False if the client does not hold it. */
  settleByTopic(messageId: string, reasonCode: number): boolean {
    const sent = this.#awaitingTopicAck.get(messageId) ?? this.#settleBeforePuback(messageId)
    this.#awaitingTopicAck.delete(messageId)
    sent?.owner.answered(sent.delivery, reasonCode)
    return sent !== undefined
  }

  #settleBeforePuback(messageId: string): ClientDelivery | undefined {
    for (const [packetId, sent] of this.#awaitingPuback) {
      if (sent.messageId !== messageId || sent.isSettled === true) continue
      this.#awaitingPuback.set(packetId, { ...sent, isSettled: true })
      return sent
    }
    return undefined
  }

  sendWaiting(): void {
    while (this.#waiting[0] !== undefined && this.#send(this.#waiting[0])) this.#waiting.shift()
  }

  /** Returns false if the client is offline, its in-flight window is full, or the node is suspended. */
  #send(sent: ClientDelivery): boolean {
    const { client, queue } = this.#session
    if (client === undefined || queue.inflightCount >= client.inflightMax) return false
    // The message would stay in the connection's output, where a revocation cannot remove it.
    if (this.#session.isNodeSuspended) return false
    const { publication, owner, delivery } = sent
    const position = queue.skipToFree()
    const message: QueuedMessage = {
      position,
      publication,
      subscriptionIdentifiers: owner.subscriptionIdentifiers,
      qos: 1,
      retain: false,
      duplicate: false,
      storeSequence: 0,
    }
    if (client.sendAcknowledged(message, publication)) this.#awaitingPuback.set(packetIdOf(position), sent)
    else queueMicrotask(() => owner.answered(delivery, undefined, TOO_LARGE))
    return true
  }

  /**
   * Forgets the messages of a subscription that has ended. Those that await PUBACK keep their packet identifiers, because
   * they still count towards the client's Receive Maximum.
   */
  end(owner: DeliveryOwner): void {
    this.#waiting = this.#waiting.filter(sent => sent.owner !== owner)
    for (const [messageId, sent] of this.#awaitingTopicAck)
      if (sent.owner === owner) this.#awaitingTopicAck.delete(messageId)
    for (const [packetId, sent] of this.#awaitingPuback)
      if (sent.owner === owner) this.#awaitingPuback.set(packetId, { ...sent, isSettled: true })
  }

  connectionEnded(): void {
    this.#awaitingPuback.clear()
  }
}

/**
 * The outgoing messages of a `Session`: decides whether each is sent, queued or dropped, and completes its exchange. It is a base class,
 * so that a session costs no further object.
 *
 * Invariant: a journaled session appends each queued message to the journal before the message can be acknowledged.
 */
import type { NodeId } from '../../../core/ids.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import { isWillId, queuedBytes, type Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { packetIdOf, type DeliveryQueue, type QueuedMessage } from './delivery-queue.ts'
import { hasWindowSpace } from './inflight-windows.ts'
import type { SessionClient } from './session-client.ts'
import { SessionQueue } from './session-queue.ts'
import type { SessionHistory } from '../migration/session-history.ts'
import { LiveTopics } from '../retained/live-topics.ts'

export abstract class SessionDelivery extends SessionQueue {
  /** Takes the place of the client's `pendingRetained` while the broker subscribes a session that has no client attached. */
  detachedRetained: SessionClient['pendingRetained']

  abstract disconnectedAtMs: number | undefined
  protected abstract get isDormant(): boolean
  abstract mayRead(topic: string, group?: string): boolean
  abstract get history(): SessionHistory

  /** True if another retained message can be sent without overrunning the client or its queue. */
  get canTakeRetained(): boolean {
    const { client } = this
    // A migration tail is inserted ahead of the held messages, so a newer live message could overtake a retained one among them.
    if ((this.existingQueue?.holdFrom ?? Infinity) < Infinity) return false
    if (client !== undefined) return client.canSendAcknowledged() && hasWindowSpace(this, client)
    // Before CONNACK they wait for the client, because QoS 0 messages are not queued.
    if (this.detachedRetained === undefined || this.disconnectedAtMs === undefined) return false
    return this.departure === undefined && this.hasRoom && !this.services.room.isFull
  }

  endDetachedRetained(): void {
    this.detachedRetained?.close()
    this.detachedRetained = undefined
  }

  /** For `isPossiblyMissed`, see `SessionHistory.takes`. */
  deliver(publication: Publication, match: LocalMatch, from?: NodeId, isPossiblyMissed?: boolean): void {
    if (this.existingHistory?.mayBeInGap(publication.id) !== true)
      this.#deliverIfNew(publication, match, from, isPossiblyMissed)
    else this.#deliverAtomically(publication, match, from, isPossiblyMissed)
  }

  /** One write stores the message and removes its id from `history.gaps`. If a crash kept only the removal, a resend would be dropped. */
  #deliverAtomically(
    publication: Publication,
    match: LocalMatch,
    from?: NodeId,
    isPossiblyMissed?: boolean,
  ): void {
    this.services.journal.atomically(() => this.#deliverIfNew(publication, match, from, isPossiblyMissed))
  }

  #deliverIfNew(
    publication: Publication,
    match: LocalMatch,
    from?: NodeId,
    isPossiblyMissed?: boolean,
  ): void {
    if (match.group !== undefined) this.services.sharedRecipients.add(this.clientId)
    if (match.qos > 0) {
      if (this.existingHistory?.takes(publication, match, from, isPossiblyMissed) === false) return
      if (match.group === undefined && !this.recordWill(publication)) return
    }
    const retained =
      this.attachedClient === undefined ? this.detachedRetained : this.attachedClient.pendingRetained
    retained?.beforeLive(publication)
    if (this.attachedClient !== undefined && publication.stamp === undefined)
      (this.attachedClient.liveTopics ??= LiveTopics.unknown).add(publication.topic)
    if (this.#sendOrQueue(publication, match, match.retainAsPublished && publication.retain))
      retained?.afterLive(publication)
  }

  /**
   * For a will at QoS ≥ 1 to a journaled session, records its id and returns false if the session has already received it. Otherwise
   * returns true. Must be called in the same journal batch that enqueues the message.
   */
  recordWill({ id, qos }: Publication): boolean {
    if (!isWillId(id) || qos === 0 || !this.isJournaled || this.isEnded) return true
    return this.history.recordWill(id)
  }

  deliverIfMissed(publication: Publication, match: LocalMatch, from?: NodeId): void {
    const { id } = publication
    if (id !== undefined && match.group === undefined && this.existingHistory?.isInGap(id) === true)
      this.deliver(publication, match, from)
  }

  /**
   * A departing session queues even an expired forward. The new owner may have received an unexpired copy directly, because time on a link
   * does not count towards expiry, and can put that copy in order only if the migration tail includes the message.
   */
  deliverExpired(publication: Publication, match: LocalMatch, from?: NodeId): void {
    if (this.departure !== undefined && match.qos > 0) this.deliver(publication, match, from)
  }

  /** Delivers a message that was retained before the client subscribed, with RETAIN set ([MQTT-3.3.1-8] of 3.1.1). */
  deliverRetained(publication: Publication, match: LocalMatch): void {
    if (this.attachedClient !== undefined) this.attachedClient.liveTopics ??= new LiveTopics()
    this.#sendOrQueue(publication, match, true)
  }

  /** Returns false if the message is dropped. */
  #sendOrQueue(publication: Publication, match: LocalMatch, retain: boolean): boolean {
    if (this.isEnded) return false // the session ended while this publication was being delivered to other sessions
    const qos = Math.min(publication.qos, match.qos) as QoS
    if (qos > 0) {
      const byteCount = queuedBytes(publication)
      if (!this.makeRoom(this.queue, byteCount)) return false
      this.#enqueue(publication, match, qos, retain, byteCount)
    } else if (this.client?.sendUnacknowledged(publication, retain, match) === true) {
      this.services.stats.publishesSent++
    } else {
      if (this.attachedClient !== undefined) this.droppedDeliveries++
      return false
    }
    return true
  }

  #enqueue(publication: Publication, match: LocalMatch, qos: QoS, retain: boolean, byteCount: number): void {
    const queue = this.queue
    const { subscriptionIdentifiers, group, filter } = match
    const { journal } = this.services
    const position = queue.nextPosition
    const message = {
      position,
      qos,
      retain,
      subscriptionIdentifiers,
      publication,
      target: group === undefined || filter === undefined ? undefined : { group, filter },
      duplicate: false,
      // A QoS 2 message must not go to another member once sent, so the choice of member is committed first
      // [MQTT-4.8.2-5].
      storeSequence: qos === 2 && group !== undefined ? journal.appended : 0,
    }
    if (this.isJournaled) message.storeSequence = journal.enqueue(this.clientId, message, this.isDormant)
    if (this.#sendAtOnce(queue, message, publication)) return
    const mayUnload = this.isJournaled && group === undefined && this.tails.length === 0
    if (mayUnload && (this.isDormant || queue.isBeyondWindow(position))) queue.addStored(position, byteCount)
    else queue.add(message)
    this.pump()
  }

  /** Fast path: sends a new QoS 1 message, bypassing the waiting list. Returns false if it must be queued instead. */
  #sendAtOnce(queue: DeliveryQueue, message: QueuedMessage, publication: Publication): boolean {
    const client = this.attachedClient
    if (client === undefined || message.qos !== 1 || client.requiresCommit || !this.isClient) return false
    if (!queue.isClear || !this.services.windows.isOpen(queue, client, this.isClient)) return false
    if (this.isExpired(publication) || !client.canSendAcknowledged()) return false
    queue.addSent(message)
    if (client.sendAcknowledged(message, publication)) {
      this.services.stats.publishesSent++
    } else {
      this.countDrop('droppedTooLarge')
      this.#complete(message)
    }
    return true
  }

  /** Sends waiting messages, as far as flow control allows. */
  pump(): void {
    this.#send()
    this.services.slow.onQueueShrunk(this)
    if (this.client !== undefined && this.existingQueue?.isLow === true) this.services.reader.read(this)
  }

  isExpired({ expiresAtMs }: Publication): boolean {
    return expiresAtMs !== undefined && expiresAtMs <= this.services.timeline.now()
  }

  #send(): void {
    const { client } = this
    const queue = this.existingQueue
    if (client === undefined || queue === undefined) return
    while (this.services.windows.isOpen(queue, client, this.isClient)) {
      const message = queue.peek()
      if (message === undefined || !client.canSendAcknowledged()) return
      const { publication } = message
      const mustBeCommitted = message.qos === 2 || client.requiresCommit
      if (mustBeCommitted && message.storeSequence > this.services.journal.committed) {
        // If sent before the commit, the message could be delivered again as a new one after a crash.
        client.awaitStore()
        return
      }
      if (publication === undefined) {
        client.sendRelease(packetIdOf(message.position))
        queue.markSent()
      } else if (
        message.position < this.reauthorizeBelow &&
        !this.mayRead(publication.topic, message.target?.group)
      ) {
        this.#dropDenied(message, client)
      } else if (!(message.duplicate && this.isClient) && this.isExpired(publication)) {
        // Drop it [MQTT-3.3.2-5], unless it is a retransmission to a client [MQTT-4.3.3-7]. A durable queue always sends a new PUBLISH.
        this.countDrop('droppedExpired')
        this.forget(queue.dropNext())
      } else if (client.sendAcknowledged(message, publication)) {
        queue.markSent()
        this.services.stats.publishesSent++
      } else {
        this.countDrop('droppedTooLarge')
        this.forget(queue.dropNext())
      }
    }
  }

  /** A QoS 2 message that the client may have needs a PUBREL, or the next message with its packet identifier would pass for a duplicate. */
  #dropDenied({ qos, duplicate, position }: QueuedMessage, client: SessionClient): void {
    this.countDrop('droppedDenied')
    if (qos < 2 || !duplicate) return this.forget(this.queue.dropNext())
    this.queue.markSent()
    this.release(packetIdOf(position))
    client.sendRelease(packetIdOf(position))
  }

  /**
   * Handles PUBACK, or PUBREC with an error, which ends the exchange. Unknown identifiers are ignored. Returns false if
   * the in-flight message expects a different packet.
   */
  acknowledge(packetId: number, qos: QoS): boolean {
    const message = this.existingQueue?.inflight(packetId)
    if (message === undefined) return true
    if (message.qos !== qos || message.publication === undefined) return false
    this.existingHistory?.saveDeliveredId(message)
    this.#complete(message)
    return true
  }

  /** Handles PUBREC. Returns false if the identifier is not in flight, and undefined if its message is not at QoS 2. */
  release(packetId: number): boolean | undefined {
    const message = this.existingQueue?.inflight(packetId)
    if (message === undefined) return false
    if (message.qos !== 2) return undefined
    if (message.publication !== undefined) {
      this.existingHistory?.saveDeliveredId(message)
      this.existingQueue?.release(message)
      if (this.isJournaled) this.services.journal.release(this.clientId, message.position)
    }
    return true
  }

  /** Handles PUBCOMP. Unknown identifiers are ignored. Returns false if the message expects a different packet. */
  complete(packetId: number): boolean {
    const message = this.existingQueue?.inflight(packetId)
    if (message === undefined) return true
    if (message.qos !== 2 || message.publication !== undefined) return false
    this.#complete(message)
    return true
  }

  #complete(message: QueuedMessage): void {
    this.existingQueue?.complete(message)
    // QoS 1 permits a duplicate after a crash. A durable queue instead confirms acknowledgements once they are committed.
    if (message.qos === 1 && this.isJournaled && this.isClient)
      this.services.journal.dequeueLazily(this.clientId, message.position)
    else this.forget(message.position)
    this.pump()
  }
}

/**
 * Sends a `Session`'s messages to its client, and completes their exchanges. It is a base class, so that a session costs no further object.
 */
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import type { QueuedRecord } from '../../../core/ports/storage/session-journal.ts'
import { packetBytesOf, type Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import type { ReadGate } from '../connection/read-gate.ts'
import { packetIdOf, type DeliveryQueue, type QueuedMessage } from './delivery-queue.ts'
import { heldBytesOf } from './held-messages.ts'
import type { Copy } from './overlapping-subscriptions.ts'
import { QueuedWrites } from './queued-writes.ts'
import type { IdentifiedCopy, SessionClient } from './session-client.ts'
import { SessionQueue } from './session-queue.ts'
import { WaitingQos0 } from './waiting-qos0.ts'

/** True if a live message is sent with RETAIN set [MQTT-3.3.1-12] [MQTT-3.3.1-13]. */
export function keepsRetain({ retain }: Publication, { retainAsPublished }: LocalMatch): boolean {
  return retain && retainAsPublished
}

export abstract class SessionSending extends SessionQueue {
  abstract mayRead(topic: string, group?: string): boolean
  protected abstract mayReadQueued(topic: string, group?: string): boolean
  abstract sizeLimit(subscriptionIdentifiers: readonly number[]): number

  /**
   * True for a shared-subscription message that must go to another member, because the client may not read it or does not accept its size.
   * A QoS 2 message that may have been sent stays [MQTT-4.8.2-5].
   */
  mustPassOn({ target, publication, qos, duplicate, subscriptionIdentifiers }: QueuedMessage): boolean {
    if (target === undefined || publication === undefined || (qos === 2 && duplicate)) return false
    if (!this.mayRead(publication.topic, target.group)) return true
    const sizeLimit = this.sizeLimit(subscriptionIdentifiers)
    return sizeLimit < Infinity && packetBytesOf(publication) > sizeLimit
  }

  /** Sends a live message at QoS 0, at once unless it must wait for an older message of its topic. Returns false if it is dropped. */
  protected sendQos0InOrder(publication: Publication, match: LocalMatch): boolean {
    const client = this.attachedClient
    if (client === undefined) {
      this.discard('offline', publication)
      return false
    }
    if (this.#mustWait(client, publication, match) && this.#delayQos0(client, publication, match)) return true
    return this.sendQos0(publication, match, keepsRetain(publication, match))
  }

  #mustWait(client: SessionClient, publication: Publication, match: LocalMatch): boolean {
    if (client.waitingQos0?.has(publication.topic) === true) return true
    if (publication.stamp === undefined && client.replayedQos2At === undefined) return false
    // A migration tail may bring an older write, but not for a QoS 0 subscription.
    if (publication.stamp !== undefined && match.qos > 0 && this.#firstUnsent === -1) return true
    const firstWaiting = this.existingQueue?.firstWaiting ?? Infinity
    return firstWaiting < Infinity && firstWaiting < this.#turnOf(client, publication)
  }

  /**
   * Returns the position below which the queue must be sent before this QoS 0 message. A retained write follows the queued writes of its
   * topic (PROTOCOL 10.13), and any message follows a replayed one that awaits its commit.
   */
  #turnOf(client: SessionClient, { topic, stamp }: Publication): number {
    const replayEnd = (client.replayedQos2At ?? -1) + 1
    if (stamp === undefined) return replayEnd
    return Math.max(replayEnd, this.queuedWritesOf(client).endOf(topic, this.queue))
  }

  protected queuedWritesOf(client: SessionClient): QueuedWrites {
    return (client.queuedWrites ??= new QueuedWrites(this.services.overlaps))
  }

  /** Returns false at the limit, after sending the messages that were waiting. */
  #delayQos0(client: SessionClient, publication: Publication, match: LocalMatch): boolean {
    client.waitingQos0 ??= new WaitingQos0(this.services, () => this.#sendWaitingQos0(true))
    if (client.waitingQos0.add(publication, match, this.queue.nextPosition)) return true
    this.#sendWaitingQos0(true)
    return false
  }

  /** Sends the QoS 0 messages whose turn has come, or with `isForced` all of them. */
  #sendWaitingQos0(isForced = false): void {
    const client = this.attachedClient
    const waiting = client?.waitingQos0
    if (client === undefined || waiting === undefined || !(isForced || client.canSendAcknowledged())) return
    const due = isForced
      ? waiting.takeAll()
      : waiting.takeDue(this.#firstUnsent, publication => this.#turnOf(client, publication))
    if (waiting.isEmpty) client.waitingQos0 = undefined
    for (const { publication, match } of due) {
      if (!this.mayStillSend(publication, match.group)) continue
      if (this.#isOvertaken(publication, match)) this.discard('outdated', publication)
      else if (
        this.sendQos0(publication, match, keepsRetain(publication, match)) &&
        match.group === undefined
      )
        this.services.repeats.sentFromQueue(this, publication, match)
    }
  }

  /**
   * True for a write that has waited while a newer one was sent from a migration tail. If the tail is still pending, that may yet happen,
   * and a repeat would wait in memory and be lost in a crash.
   */
  #isOvertaken(publication: Publication, { group }: LocalMatch): boolean {
    if (publication.stamp === undefined || group !== undefined) return false
    const { repeats } = this.services
    const write = publication as RetainedEntry
    return (this.#firstUnsent === -1 || repeats.hasSentNewer(this, write)) && repeats.isReplaced(write)
  }

  /** For a QoS 0 message that has waited. Counts a drop if it has expired, or the client may no longer read it. */
  protected mayStillSend(publication: Publication, group?: string): boolean {
    if (this.isExpired(publication)) this.discard('expired', publication)
    else if (!this.mayRead(publication.topic, group)) this.discard('denied', publication)
    else return true
    return false
  }

  /** Returns false if the message is dropped. */
  protected sendQos0(publication: Publication, match: LocalMatch, retain: boolean): boolean {
    if (this.services.overlaps.copyCount(match) === 1) return this.#write(publication, match, retain)
    const message = { qos: 0, retain, subscriptionIdentifiers: match.subscriptionIdentifiers } as const
    return this.#copiesOf(message, publication)
      .map(copy => this.#write(publication, copy, copy.retain))
      .includes(true)
  }

  /** Present while the client is connected, if the authorization service decides deliveries. */
  get readGate(): ReadGate | undefined {
    return this.attachedClient?.connection.authorization?.readGate
  }

  #write(
    publication: Publication,
    options: IdentifiedCopy & { readonly group?: string | undefined },
    retain: boolean,
  ): boolean {
    const gate = this.readGate
    if (gate === undefined) return this.#writeNow(publication, options, retain)
    const { topic } = publication
    if (gate.isFullFor(topic)) {
      this.discard('full', publication)
      return false
    }
    if (gate.decide(topic) === true) return this.#writeNow(publication, options, retain)
    const release = (mayReceive: boolean): void => {
      if (!mayReceive) this.discard('denied', publication)
      else if (this.readGate === gate && this.mayStillSend(publication, options.group))
        this.#writeNow(publication, options, retain)
    }
    if (gate.hold(topic, heldBytesOf(publication), release)) return true
    this.discard('denied', publication)
    return false
  }

  #writeNow(publication: Publication, options: IdentifiedCopy, retain: boolean): boolean {
    const outcome = this.client?.sendUnacknowledged(publication, retain, options) ?? 'offline'
    if (outcome === 'sent') this.#noteSent(publication, 0)
    else this.discard(outcome, publication)
    return outcome === 'sent'
  }

  #noteSent(publication: Publication, qos: QoS): void {
    this.services.stats.publishesSent++
    // A durable queue has only passed the message to its dispatcher.
    if (this.isClient) this.tracer?.delivery(this.clientId, publication, 'sent', qos)
  }

  /** Call with the reason code of a PUBACK or PUBREC, before `acknowledge` or `release`. */
  noteResponse(packetId: number, qos: QoS, reasonCode: number): void {
    const { tracer } = this
    const { receipts } = this.services
    if (tracer === undefined && receipts?.isActive !== true) return
    const message = this.existingQueue?.inflight(packetId)
    if (message?.publication === undefined || message.qos !== qos) return
    tracer?.delivery(this.clientId, message.publication, reasonCode < 0x80 ? 'acknowledged' : 'rejected')
    receipts?.acknowledged(this.clientId, message.publication, reasonCode)
  }

  /** Fast path: sends a new QoS 1 message, bypassing the waiting list. Returns false if it must be queued instead. */
  protected sendAtOnce(queue: DeliveryQueue, message: QueuedMessage, publication: Publication): boolean {
    const client = this.attachedClient
    const gate = this.readGate
    // Comes first, so that the topics of waiting messages are decided concurrently.
    if (gate !== undefined && (gate.isBusy || gate.decide(publication.topic) !== true)) return false
    if (client === undefined || message.qos !== 1 || client.requiresCommit || !this.isClient) return false
    if (!queue.isClear || !this.services.windows.isOpen(queue, client, this.isClient)) return false
    if (this.isExpired(publication) || !client.canSendAcknowledged()) return false
    queue.addSent(message)
    if (client.sendAcknowledged(message, publication)) {
      this.#noteSent(publication, 1)
    } else {
      queue.complete(message)
      this.discardAt(message.position, 'too-large', publication)
      this.pump()
    }
    return true
  }

  /** Sends waiting messages, as far as flow control allows. */
  pump(): void {
    this.#forgetQueuedWrites()
    this.#send()
    this.#sendWaitingQos0()
    if (this.services.repeats.awaitsCatchUp(this) && this.#hasSentAll) this.services.repeats.caughtUp(this)
    this.services.slow.onQueueShrunk(this)
    if (this.client !== undefined && this.existingQueue?.isLow === true) this.services.reader.read(this)
  }

  /** Frees the index once nothing waits. A migration tail invalidates it, because a tail inserts messages at any position. */
  #forgetQueuedWrites(): void {
    const { client } = this
    if (client?.queuedWrites === undefined) return
    if (this.#firstUnsent === Infinity || this.#firstUnsent === -1) client.queuedWrites = undefined
  }

  /** True if the message that the session has just taken at this QoS has been sent. */
  protected hasSentLast(qos: QoS, topic: string): boolean {
    return qos > 0 ? this.#firstUnsent === Infinity : this.attachedClient?.waitingQos0?.has(topic) !== true
  }

  get #hasSentAll(): boolean {
    const client = this.attachedClient
    if (client === undefined || client.waitingQos0 !== undefined) return false
    return this.#firstUnsent === Infinity && client.pendingRetained?.isHolding !== true
  }

  /** The position of the first waiting message; -1 while older messages may still arrive in a migration tail. */
  get #firstUnsent(): number {
    const queue = this.existingQueue
    if (queue === undefined) return Infinity
    return queue.holdFrom < Infinity ? -1 : queue.firstWaiting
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
      if (client.waitingQos0 !== undefined) this.#sendWaitingQos0()
      const { publication } = message
      const mustBeCommitted = message.qos === 2 || client.requiresCommit
      if (mustBeCommitted && message.storeSequence > this.services.journal.committed) {
        // If sent before the commit, the message could be delivered again as a new one after a crash.
        client.awaitStore()
        return
      }
      if (message.position < this.reauthorizeBelow && this.mustPassOn(message)) {
        // Passing messages on writes them again, and a long backlog is read faster than that is committed.
        if (this.services.journal.isBacklogged) client.awaitStore()
        else this.services.passOnDenied(this.clientId)
        return
      }
      const gate = this.readGate
      const mayReceive = gate === undefined || publication === undefined || gate.decide(publication.topic)
      if (mayReceive === undefined) return
      if (publication === undefined) {
        client.sendRelease(packetIdOf(message.position))
        queue.markSent()
      } else if (
        !mayReceive ||
        (message.position < this.reauthorizeBelow &&
          !this.mayReadQueued(publication.topic, message.target?.group))
      ) {
        this.#dropDenied(message, client)
      } else if (!(message.duplicate && this.isClient) && this.isExpired(publication)) {
        // Drop it [MQTT-3.3.2-5], unless it is a retransmission to a client [MQTT-4.3.3-7]. A durable queue always sends a new PUBLISH.
        this.discardAt(queue.dropNext(), 'expired', publication, message.duplicate)
        this.existingHistory?.saveExpiredId(message)
      } else if (
        !message.duplicate &&
        message.isCopy !== true &&
        this.services.repeats.isNeedless(this, publication, message)
      ) {
        this.forget(queue.dropNext())
      } else if (this.services.overlaps.copyCount(message) > 1) {
        this.services.journal.atomically(() => this.#replaceWithCopies(message, publication))
      } else if (client.sendAcknowledged(message, publication)) {
        queue.markSent()
        this.#noteSent(publication, message.qos)
        if (this.isClient && message.target === undefined)
          this.services.repeats.sentFromQueue(this, publication, message)
      } else {
        this.discardAt(queue.dropNext(), 'too-large', publication, message.duplicate)
      }
    }
  }

  /**
   * Turns the next message into one for each subscription identifier, so that each copy has an exchange that survives a reconnect. The
   * first keeps the position, the QoS and the id. The others take the next positions, or go to the end of the queue if those were not left
   * free. While a copy waits there, the copies of later messages follow it, which keeps each subscription's messages in order.
   */
  #replaceWithCopies(message: QueuedMessage, publication: Publication): void {
    const { queue } = this
    const [first, ...others] = this.#copiesOf(message, publication)
    queue.drop(message.position)
    const freeBelow = queue.lastCopyPosition > message.position ? 0 : queue.firstWaiting
    this.#insertCopy({ ...message, ...first, qos: message.qos, publication })
    const copied = { publication: { ...publication, id: undefined }, duplicate: false, isCopy: true } as const
    for (const [index, copy] of others.entries()) {
      const next = message.position + 1 + index
      if (copy.qos === 0) this.#write(publication, copy, copy.retain)
      else this.#insertCopy({ ...copy, ...copied, position: next < freeBelow ? next : queue.nextPosition })
    }
  }

  #insertCopy(copy: QueuedRecord & Pick<QueuedMessage, 'duplicate' | 'isCopy'>): void {
    const storeSequence = this.isJournaled ? this.services.journal.enqueue(this.clientId, copy) : 0
    this.queue.insert({ ...copy, storeSequence })
    this.services.sweeper.add(this, copy.position, copy.publication.expiresAtMs)
    if (copy.isCopy === true) this.queue.lastCopyPosition = copy.position
    this.reauthorizeBelow = Math.max(this.reauthorizeBelow, copy.position + 1)
  }

  #copiesOf(message: Copy, { topic }: Publication): Copy[] {
    const subscriptions = Array.from(this.subscriptions, ([, subscription]) => subscription)
    return this.services.overlaps.copiesOf(message, topic, subscriptions)
  }

  /** A QoS 2 message that the client may have needs a PUBREL, or the next message with its packet identifier would pass for a duplicate. */
  #dropDenied({ qos, duplicate, position, publication }: QueuedMessage, client: SessionClient): void {
    if (qos < 2 || !duplicate) return this.discardAt(this.queue.dropNext(), 'denied', publication, duplicate)
    this.queue.markSent()
    this.services.journal.atomically(() => {
      this.discard('denied', publication, true)
      this.release(packetIdOf(position))
    })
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

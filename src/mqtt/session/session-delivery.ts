/**
 * The messages that reach a `Session`: decides whether each is sent, held, queued or dropped. It is a base class, so that a session costs
 * no further object.
 *
 * Invariant: a journaled session appends each message at QoS ≥ 1 to the journal before the message can be acknowledged.
 */
import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import type { QueuedRecord } from '../../../core/ports/storage/session-journal.ts'
import { isWillId, queuedBytes, type Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { repeatOf } from '../../../core/retained/queued-stamp.ts'
import type { HeldMessage } from './held-messages.ts'
import { hasWindowSpace } from './inflight-windows.ts'
import { isHiddenDeletion } from '../control-characters.ts'
import type { SessionClient } from './session-client.ts'
import { keepsRetain, SessionSending } from './session-sending.ts'
import type { SessionHistory } from '../migration/session-history.ts'
import { LiveTopics } from '../retained/live-topics.ts'

/** The parts of the queue's limits that a retained replay, and the live messages that wait behind it, may use. Together they leave room. */
const REPLAY_FRACTION = 1 / 2
const HELD_FRACTION = 1 / 4

export abstract class SessionDelivery extends SessionSending {
  /** Takes the place of the client's `pendingRetained` while the broker subscribes a session that has no client attached. */
  detachedRetained: SessionClient['pendingRetained']

  abstract disconnectedAtMs: number | undefined
  protected abstract get isDormant(): boolean
  abstract get history(): SessionHistory

  /** True if a replay may read its next batch, even if the client cannot take it yet. */
  get mayReadRetained(): boolean {
    return this.client === undefined ? this.canTakeRetained : !this.#awaitsTail
  }

  /** A migration tail is inserted ahead of the held messages, so a newer live message could overtake a retained one among them. */
  get #awaitsTail(): boolean {
    return (this.existingQueue?.holdFrom ?? Infinity) < Infinity
  }

  /** True if another retained message can be sent without overrunning the client or its queue. */
  get canTakeRetained(): boolean {
    const { client } = this
    if (this.#awaitsTail) return false
    if (client !== undefined) return client.canSendAcknowledged() && this.#leavesRoomForLive(client)
    // Before CONNACK they wait for the client, because QoS 0 messages are not queued.
    if (this.detachedRetained === undefined || this.disconnectedAtMs === undefined) return false
    return this.departure === undefined && this.hasRoom && !this.services.room.isFull
  }

  /** Like `canTakeRetained`, for a QoS 0 subscription, whose messages bypass the queue. */
  get canTakeRetainedAtQos0(): boolean {
    const { client } = this
    return client !== undefined && client.canSendAcknowledged() && leavesOutputForLive(client)
  }

  #leavesRoomForLive(client: SessionClient): boolean {
    if (!leavesOutputForLive(client) || client.waitingQos0 !== undefined) return false
    if (this.services.windows.fillsShare(this.queuedCount, this.existingQueue?.byteCount ?? 0)) return false
    return this.isWithin(REPLAY_FRACTION) && hasWindowSpace(this, client)
  }

  endDetachedRetained(): void {
    this.detachedRetained?.close()
    this.detachedRetained = undefined
  }

  /** For `isPossiblyMissed`, see `SessionHistory.takes`. */
  deliver(publication: Publication, match: LocalMatch, from?: NodeId, isPossiblyMissed?: boolean): void {
    if (isHiddenDeletion(publication, this.services.options)) return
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
      if (this.existingHistory?.takes(publication, match, from, isPossiblyMissed) === false)
        return this.#skipDuplicate(publication, match)
      if (match.group === undefined && !this.recordWill(publication)) return
    }
    const wanted = publication.stamp === undefined ? match : this.#skipOutdatedAtQos0(publication, match)
    if (wanted === undefined) return
    const options = wanted.parts === undefined ? wanted : this.services.overlaps.resolve(wanted, publication)
    if (this.attachedClient?.pendingRetained?.holds(publication, options) !== true)
      this.#deliverLive(publication, options)
  }

  /**
   * Returns the part of the match that gets a retained write. An outdated one is not sent at QoS 0, because the stored one would have to
   * follow it a second time (PROTOCOL 10.13).
   */
  #skipOutdatedAtQos0(write: Publication, match: LocalMatch): LocalMatch | undefined {
    if (match.group !== undefined || !this.isClient || this.attachedClient === undefined) return match
    const acknowledged = write.qos === 0 ? undefined : this.services.overlaps.aboveQos0(match)
    if (acknowledged === match) return match
    if (write.isRepeatedWill === true) return acknowledged
    if (!this.services.repeats.isReplaced(write as RetainedEntry)) return match
    if (acknowledged === undefined) this.discard('outdated', write)
    return acknowledged
  }

  #deliverLive(publication: Publication, match: LocalMatch, heldAt?: number): void {
    if (this.isEnded) return // the session ended while this publication was being delivered to other sessions
    const client = this.attachedClient
    const retained = client === undefined ? this.detachedRetained : client.pendingRetained
    retained?.beforeLive(publication)
    if (client !== undefined && publication.stamp === undefined)
      (client.liveTopics ??= LiveTopics.unknown).add(publication.topic)
    const qos = qosOf(publication, match)
    const isTaken =
      qos > 0
        ? this.#enqueue(publication, match, keepsRetain(publication, match))
        : this.sendQos0InOrder(publication, match)
    if (isTaken) retained?.afterLive(publication, heldAt)
    if (!isTaken || publication.stamp === undefined || match.group !== undefined || !this.isClient) return
    const isSent = this.hasSentLast(qos, publication.topic)
    this.services.repeats.delivered(this, publication as RetainedEntry, match, isSent)
  }

  /**
   * For a will at QoS ≥ 1 to a journaled session, records its id and returns false if the session has already received it. Otherwise
   * returns true. Must be called in the same task that enqueues the message.
   */
  recordWill({ id, qos }: Publication): boolean {
    if (!isWillId(id) || qos === 0 || !this.isJournaled || this.isEnded) return true
    return this.history.recordWill(id)
  }

  deliverIfMissed(publication: Publication, match: LocalMatch, from?: NodeId): void {
    if (match.group === undefined && this.existingHistory?.mayHaveMissed(publication, match) === true)
      this.deliver(publication, match, from)
    else this.#skipDuplicate(publication, match)
  }

  #skipDuplicate(publication: Publication, match: LocalMatch): void {
    if (publication.stamp === undefined || match.group !== undefined || !this.isClient) return
    const { repeats } = this.services
    const write = publication as RetainedEntry
    if (publication.isStoredAgain !== true) repeats.skippedForward(this, write)
    else if (this.departure === undefined) repeats.skipped(this, write, match.qos)
    // The new owner may never see this write, so the repeat goes into the migration tail.
    else if (!repeats.isOutdated(write)) this.deliverRepeat(repeatOf(write), match)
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
    if (this.isEnded) return
    const client = this.attachedClient
    if (client !== undefined) {
      client.liveTopics ??= new LiveTopics()
      client.replayedBytes = publication.payload.length
      if (qosOf(publication, match) === 2) client.replayedQos2At = this.queue.nextPosition
    }
    if (qosOf(publication, match) > 0) this.#enqueue(publication, match, true)
    else this.sendQos0(publication, match, true)
  }

  /** True if this many messages may wait behind a retained replay, and then enter the queue without filling it. */
  mayHold(count: number, byteCount: number): boolean {
    const { queueMessagesMax, queueBytesMax } = this.services.options
    return count <= queueMessagesMax * HELD_FRACTION && byteCount <= queueBytesMax * HELD_FRACTION
  }

  /** Journals a message at QoS ≥ 1 that waits behind a retained replay, outside the queue. */
  storeHeld({ publication, match, position }: HeldMessage): void {
    if (!this.isJournaled) return
    const { subscriptionIdentifiers } = match
    const options = { qos: qosOf(publication, match), retain: keepsRetain(publication, match) }
    this.services.journal.enqueue(this.clientId, {
      position,
      ...options,
      subscriptionIdentifiers,
      publication,
    })
  }

  /** Delivers a message that has waited behind a retained replay. Without `maySend`, it can only be queued. */
  deliverHeld({ publication, match, position }: HeldMessage, maySend: boolean): void {
    if (this.isEnded) return
    if (qosOf(publication, match) === 0) {
      if (maySend && this.mayStillSend(publication)) this.#deliverLive(publication, match, position)
      return
    }
    this.services.journal.atomically(() => {
      // The client's rights may have changed meanwhile.
      if (!this.mayRead(publication.topic)) this.discard('denied', publication)
      else if (maySend) this.#deliverLive(publication, match, position)
      else this.#enqueue(publication, match, keepsRetain(publication, match), false)
      this.forget(position)
    })
  }

  /**
   * Delivers a topic's stored write again (PROTOCOL 10.13), at QoS 1, the only level that allows a duplicate. A QoS 0 subscription skips
   * outdated writes, so it needs the stored one only if it has missed it. Returns false if the match rules the repeat out.
   */
  deliverRepeat(write: Publication, given: LocalMatch): boolean {
    const { overlaps } = this.services
    const candidates = overlaps.aboveQos0(given) ?? given
    const match = write.qos === 2 ? overlaps.belowQos2(candidates) : candidates
    if (match === undefined || (match.noLocal && write.publisher === this.clientId)) return false
    this.deliver(write.qos === 0 && match.qos > 0 ? { ...write, qos: 1 } : write, match)
    return true
  }

  /** Returns false if the message is dropped. */
  #enqueue(publication: Publication, match: LocalMatch, retain: boolean, maySend = true): boolean {
    const queue = this.queue
    const byteCount = queuedBytes(publication)
    const { subscriptionIdentifiers, group, filter } = match
    const target = group === undefined || filter === undefined ? undefined : { group, filter }
    if (!this.makeRoom(queue, byteCount, publication.isBacklog)) {
      this.discard('full', publication)
      this.existingHistory?.arrival?.noteRemoved({ publication, target })
      return false
    }
    const { journal, overlaps } = this.services
    const position = queue.nextPosition
    const qos = qosOf(publication, match)
    const message = {
      position,
      qos,
      retain,
      subscriptionIdentifiers,
      publication: this.services.receipts?.toQueued(publication) ?? publication,
      target,
      duplicate: false,
      // A QoS 2 message must not go to another member once sent, so the choice of member is committed first
      // [MQTT-4.8.2-5].
      storeSequence: qos === 2 && group !== undefined ? journal.appended : 0,
    }
    if (this.isJournaled) message.storeSequence = journal.enqueue(this.clientId, message, this.isDormant)
    this.existingHistory?.arrival?.noteQueued(message)
    const copyCount = overlaps.copyCount(match)
    if (maySend && copyCount === 1 && this.sendAtOnce(queue, message, publication)) return true
    this.tracer?.delivery(this.clientId, publication, 'queued')
    if (publication.expiresAtMs !== undefined)
      this.services.sweeper.add(this, position, publication.expiresAtMs)
    const mayUnload = this.isJournaled && !this.keepsForMerging(queue)
    if (mayUnload && (this.isDormant || queue.isBeyondWindow(position))) this.#addStored(message)
    else queue.add(message)
    queue.skipTo(position + copyCount) // each copy will need a packet identifier
    if (maySend) this.pump()
    return true
  }

  #addStored(message: QueuedRecord): void {
    const client = this.attachedClient
    this.queue.addStored(message)
    if (client !== undefined && this.isClient && message.publication.stamp !== undefined)
      this.queuedWritesOf(client).note(message)
  }
}

function leavesOutputForLive({ unreadBytes = 0 }: SessionClient): boolean {
  return unreadBytes <= limits.replayOutputBytesMax
}

function qosOf(publication: Publication, match: LocalMatch): QoS {
  return Math.min(publication.qos, match.qos) as QoS
}

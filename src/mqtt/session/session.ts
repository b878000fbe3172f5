/**
 * One client's session and its outgoing messages, whether the client is connected or offline.
 *
 * It decides whether a message is sent, queued or dropped, and journals its state if it is persistent. It does not talk
 * to other nodes or encode packets. Invariant: a journaled session appends each queued message to the journal before
 * the message can be acknowledged.
 */
import type { ClientId, FencingToken, Incarnation, NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { Grant } from '../../../core/ports/access-policy.ts'
import type { LocalDelivery, LocalMatch, SharedTarget } from '../../../core/ports/routing.ts'
import type {
  DepartureMark,
  QueuedRecord,
  SessionRecord,
  StoredSession,
  TailMark,
} from '../../../core/ports/storage/session-journal.ts'
import { isReserved, queuedBytes, type Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { ClientPublications } from '../connection/client-publications.ts'
import { DeliveryQueue, PACKET_IDS, packetIdOf, type QueuedMessage } from './delivery-queue.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { LiveTopics } from '../retained/live-topics.ts'
import type { SessionArrival } from '../migration/arrival-state.ts'
import type { QueueDeliveries, SessionClient } from './session-client.ts'
import { SessionHistory } from '../migration/session-history.ts'
import { SessionRights } from './session-rights.ts'
import { SessionSubscriptions } from './session-subscriptions.ts'
import { endOfGap, heldFrom } from '../migration/tail-marks.ts'
import { willRecord, type Will } from './will.ts'

/** A shared-subscription message whose session has ended or unsubscribed, to be delivered to another member of the group. */
export type OrphanedMessage = Required<Pick<QueuedRecord, 'position' | 'publication'>> & {
  readonly target: SharedTarget
}

type SessionServices = Pick<
  MqttServices,
  | 'journal'
  | 'router'
  | 'index'
  | 'interest'
  | 'room'
  | 'stats'
  | 'options'
  | 'clock'
  | 'timeline'
  | 'slow'
  | 'reader'
  | 'access'
  | 'queues'
>

export class Session implements LocalDelivery {
  readonly clientId: ClientId
  token: FencingToken
  /** False for a restored session, and for one that has begun to migrate away, until this incarnation claims its ownership. */
  isClaimed: boolean
  /** True while a restored session awaits its `DeferredVerification`. */
  mayBeStale = false
  #client: SessionClient | undefined
  /** Seconds for which the session outlives its connection; 0 ends it with the connection. */
  expiryIntervalSeconds = 0
  disconnectedAtMs: number | undefined
  readonly subscriptions: SessionSubscriptions
  /** True if the session's state and all changes to it are written to the journal. */
  isJournaled = false
  #queue: DeliveryQueue | undefined
  /** The queue's next position, saved when `compact` frees an empty queue, so that a new queue continues from there. */
  #nextPosition = 0
  #publications: ClientPublications | undefined
  /** Set while the session is migrating away; deliveries at QoS ≥ 1 are then queued for the new owner. */
  departure: DepartureMark | undefined
  #history: SessionHistory | undefined
  /** Earlier incarnations of this node, newest first, from which the session needs no further message. Set when the node starts. */
  outlived: readonly Incarnation[] | undefined
  /** The will of the current connection, or of the last one while its delay runs. */
  will: Will | undefined
  #isEnded = false
  #rights = SessionRights.unidentified
  /** The durable-queue messages that the client holds; undefined until it consumes from a queue. */
  queueDeliveries: QueueDeliveries | undefined
  /** Messages below this position may have been queued under another user or ACL, or on another node, so they are authorized again. */
  #reauthorizeBelow = 0
  readonly #services: SessionServices

  constructor(clientId: ClientId, token: FencingToken, isClaimed: boolean, services: SessionServices) {
    this.clientId = clientId
    this.token = token
    this.isClaimed = isClaimed
    this.#services = services
    this.subscriptions = new SessionSubscriptions(this, services)
  }

  get queuedCount(): number {
    return this.#queue?.size ?? 0
  }

  get inflightCount(): number {
    return this.#queue?.inflightCount ?? 0
  }

  /** Migration and deduplication state, created on first use. */
  get history(): SessionHistory {
    return (this.#history ??= new SessionHistory(this, this.#services))
  }

  /** Previous owners whose migration tail is still pending. */
  get tails(): readonly TailMark[] {
    return this.#history?.tails ?? NO_TAILS
  }

  /** Deduplication state during and shortly after a migration to this node. */
  get arrival(): SessionArrival | undefined {
    return this.#history?.arrival
  }

  /** State of the messages that the client publishes. */
  get publications(): ClientPublications {
    return (this.#publications ??= new ClientPublications(this, this.#services.journal))
  }

  /** Sets the identity of the connecting client and its own ACL, if any. An empty username means anonymous. */
  identify(username = '', ownRules?: Grant['rules']): void {
    if (this.#rights.isForIdentity(username, ownRules)) return
    const wasLimited = this.rights.isLimited
    this.#setRights(SessionRights.of(this.clientId, this.#services.access.policy, username, ownRules))
    // Delivery checks only topics, so subscriptions that the client's own ACL now refuses must be removed.
    if (typeof ownRules === 'object')
      for (const [text, { filter }] of [...this.subscriptions]) {
        if (this.rights.maySubscribe(filter)) continue
        this.subscriptions.remove(text)
        this.#client?.pendingRetained?.unsubscribed(text)
      }
    if ((wasLimited || this.rights.isLimited) && this.subscriptions.size > 0)
      this.#services.index.clearMatchCache()
  }

  /** Recomputes the permissions after an ACL reload. The caller must invalidate the index's match cache. */
  reauthorize(): void {
    this.#setRights(this.#rights.reauthorized(this.clientId, this.#services.access.policy))
  }

  #setRights(rights: SessionRights): void {
    this.#rights = rights
    this.#reauthorizeBelow = this.#queue?.nextPosition ?? 0
  }

  get rights(): SessionRights {
    return this.#rights
  }

  mayRead(topic: string): boolean {
    return this.rights.mayRead(topic)
  }

  get isUnverified(): boolean {
    return this.#rights.isUnverified
  }

  get client(): SessionClient | undefined {
    return this.#client
  }

  set client(client: SessionClient | undefined) {
    const wasConnected = this.isConnected
    this.#client = client
    if (this.isConnected !== wasConnected) this.subscriptions.connectionChanged()
  }

  get isConnected(): boolean {
    return this.#client !== undefined
  }

  /** True if, after a migration, messages routed directly to this node wait without a timeout for the previous owners' backlog. */
  get waitsForTails(): boolean {
    return false
  }

  /** False for a durable queue, which never applies backpressure to publishers. */
  get isClient(): boolean {
    return true
  }

  /** See `LocalDelivery.partitionRoute`. */
  get partitionRoute(): string | undefined {
    return undefined
  }

  /** Queue positions that are equal modulo this cannot be in flight together. For a client it is the number of packet identifiers. */
  protected get positionsInFlight(): number {
    return PACKET_IDS
  }

  get canTakeShared(): boolean {
    return this.#client !== undefined && this.queuedCount < this.#client.inflightMax
  }

  hasRoomFor(publication: Publication): boolean {
    if (this.#client === undefined && this.#services.room.isFull) return false // see `#makeRoom`
    const { queueMessagesMax, queueBytesMax } = this.#services.options
    const byteCount = this.#queue?.byteCount ?? 0
    return this.queuedCount < queueMessagesMax && byteCount + queuedBytes(publication) <= queueBytesMax
  }

  /** Returns the stored state, apart from the will, subscriptions and messages. */
  record(): SessionRecord {
    return {
      clientId: this.clientId,
      token: this.token,
      expiryIntervalSeconds: this.expiryIntervalSeconds,
      disconnectedAtMs: this.disconnectedAtMs,
      ...this.rights.record(),
      ...(this.departure === undefined ? {} : { departure: this.departure }),
      ...this.#history?.record(),
    }
  }

  /** Stores `record()`, if the session is journaled. */
  saveRecord(): void {
    if (this.isJournaled) this.#services.journal.putSession(this.record())
  }

  /** Initializes a new session from the journal or from a migration. `sent`: the positions already sent, if known. */
  restore(stored: StoredSession, sent?: ReadonlySet<number>): void {
    const { expiryIntervalSeconds, disconnectedAtMs, departure, tails, floors, gaps, hadWills } =
      stored.session
    this.isJournaled = true
    this.expiryIntervalSeconds = expiryIntervalSeconds
    this.disconnectedAtMs = disconnectedAtMs
    this.departure = departure
    if (tails ?? floors ?? gaps ?? hadWills) this.history.restore(stored.session)
    this.will = stored.will
    if (departure?.isWithdrawn !== true) {
      if (stored.subscriptionList === undefined) this.subscriptions.restore(stored.subscriptions)
      else this.subscriptions.restoreList(stored.subscriptionList)
    }
    const { inflightMax } = this.#services.options
    const held = stored.queue.length === 0 ? Infinity : heldFrom(this.tails)
    // The journal has no sent flags. Without `sent`, assume that the first `inflightMax` messages were sent, except those held for a tail.
    for (const entry of stored.queue) {
      const mayBeSent = this.queuedCount < inflightMax && entry.position < held
      this.#messages().restore(entry, sent?.has(entry.position) ?? mayBeSent)
    }
    if (stored.rest !== undefined) this.#messages().restoreRest(stored.rest)
    if (stored.received.length > 0) this.publications.restore(stored.received)
    // In a migration tail, a subscription matches only the positions from its `fromPosition` on, so new messages must not get lower ones.
    for (const { fromPosition } of stored.subscriptions)
      if (fromPosition !== undefined) this.#messages().skipTo(fromPosition)
    // Below the positions in `departure`, a new message would be mistaken for one that was handed over or queued before the session left.
    if (departure !== undefined) {
      this.#messages().skipTo(departure.nextPosition)
      this.#messages().skipTo(departure.restTo ?? 0)
    }
    this.#setRights(SessionRights.restore(this.clientId, this.#services.access.policy, stored.session))
  }

  /** Sets or clears the session's will, in the journal too if the session is journaled. */
  saveWill(will: Will | undefined): void {
    this.will = will
    if (!this.isJournaled) return
    if (will === undefined) this.#services.journal.deleteWill(this.clientId)
    else this.#services.journal.putWill(this.clientId, willRecord(will))
  }

  /**
   * Returns, in order, the messages that go to other shared-subscription members when the session ends: unacknowledged
   * ones, and at QoS 2 only those never sent [MQTT-4.8.2-5]. A departing session omits QoS 2 messages, since the new
   * owner may have sent them. Messages from subscriptions that have since ended are included, as they are still
   * delivered (section 3.10.4). Messages in flight are omitted; `detach` requeues them.
   */
  orphanedMessages(): readonly OrphanedMessage[] {
    const left: OrphanedMessage[] = []
    for (const { position, qos, target, publication, duplicate } of this.#queue?.waitingFrom(0) ?? []) {
      if (target === undefined || publication === undefined) continue
      if (qos < 2 || (!duplicate && this.departure === undefined))
        left.push({ position, target, publication })
    }
    return left
  }

  /** Removes the ended session from routing and frees its queue. The caller must update the journal. */
  withdraw(): void {
    this.subscriptions.unroute()
    this.arrival?.end()
    this.#services.slow.forget(this)
    this.#queue?.leaveTotals()
    this.#queue = undefined
    this.#isEnded = true
  }

  /** For `mayLack`, see `SessionHistory.takes`. */
  deliver(publication: Publication, match: LocalMatch, from?: NodeId, mayLack?: boolean): void {
    if (this.#history?.gaps === undefined) this.#deliverIfNew(publication, match, from, mayLack)
    else this.#deliverAtomically(publication, match, from, mayLack)
  }

  /** One write stores the message and removes its id from `history.gaps`. If a crash kept only the removal, a resend would be dropped. */
  #deliverAtomically(publication: Publication, match: LocalMatch, from?: NodeId, mayLack?: boolean): void {
    this.#services.journal.atomically(() => this.#deliverIfNew(publication, match, from, mayLack))
  }

  #deliverIfNew(publication: Publication, match: LocalMatch, from?: NodeId, mayLack?: boolean): void {
    if (match.qos > 0) {
      if (this.#history?.takes(publication, match, from, mayLack) === false) return
      if (match.group === undefined && !this.recordWill(publication)) return
    }
    const retained = this.#client?.pendingRetained
    retained?.beforeLive(publication)
    if (this.#client !== undefined && publication.stamp === undefined)
      (this.#client.liveTopics ??= LiveTopics.unknown).add(publication.topic)
    if (this.#deliver(publication, match, match.retainAsPublished && publication.retain))
      retained?.afterLive(publication)
  }

  /**
   * For a will at QoS ≥ 1 to a journaled session, records its id and returns false if the session has already received it. Otherwise
   * returns true. Must be called in the same journal batch that enqueues the message.
   */
  recordWill({ id, qos }: Publication): boolean {
    if (!isReserved(id) || qos === 0 || !this.isJournaled || this.#isEnded) return true
    return this.history.recordWill(id)
  }

  deliverLacking(publication: Publication, match: LocalMatch, from?: NodeId): void {
    const { id } = publication
    if (id !== undefined && match.group === undefined && this.#history?.gaps?.has(id) === true)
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
    if (this.#client !== undefined) this.#client.liveTopics ??= new LiveTopics()
    this.#deliver(publication, match, true)
  }

  /** True if another retained message can be sent without overrunning the client or its queue. */
  get canTakeRetained(): boolean {
    const { client } = this
    return client !== undefined && client.canSendAcknowledged() && this.queuedCount < client.inflightMax
  }

  /** True if the queue is far enough below its limits for publishers under backpressure to resume. */
  get hasRoom(): boolean {
    const { queueMessagesMax, queueBytesMax } = this.#services.options
    const { size = 0, byteCount = 0 } = this.#queue ?? {}
    return size <= queueMessagesMax * RESUME_FRACTION && byteCount <= queueBytesMax * RESUME_FRACTION
  }

  /** True if no message is waiting; some may be in flight. */
  get isCaughtUp(): boolean {
    return (this.#queue?.waitingCount ?? 0) === 0
  }

  /** Sends waiting messages, as far as flow control allows. */
  pump(): void {
    this.#send()
    this.#services.slow.onQueueShrunk(this)
    if (this.client !== undefined && this.#queue?.isLow === true) this.#services.reader.read(this)
  }

  isExpired({ expiresAtMs }: Publication): boolean {
    return expiresAtMs !== undefined && expiresAtMs <= this.#services.timeline.now()
  }

  #send(): void {
    const { client } = this
    const queue = this.#queue
    if (client === undefined || queue === undefined) return
    while (queue.inflightCount < client.inflightMax) {
      const message = queue.peek()
      if (message === undefined || !client.canSendAcknowledged()) return
      const { publication } = message
      const mustBeCommitted = message.qos === 2 || client.requiresCommit
      if (mustBeCommitted && message.storeSequence > this.#services.journal.committed) {
        // If sent before the commit, the message could be delivered again as a new one after a crash.
        client.awaitStore()
        return
      }
      if (publication === undefined) {
        client.sendRelease(packetIdOf(message.position))
        queue.markSent()
      } else if (message.position < this.#reauthorizeBelow && !this.mayRead(publication.topic)) {
        this.#services.stats.droppedDenied++
        this.#forget(queue.dropNext())
      } else if (!(message.duplicate && this.isClient) && this.isExpired(publication)) {
        // Drop it [MQTT-3.3.2-5], unless it is a retransmission to a client [MQTT-4.3.3-7]. A durable queue always sends a new PUBLISH.
        this.#services.stats.droppedExpired++
        this.#forget(queue.dropNext())
      } else if (client.sendAcknowledged(message, publication)) {
        queue.markSent()
        this.#services.stats.publishesSent++
      } else {
        this.#services.stats.droppedTooLarge++
        this.#forget(queue.dropNext())
      }
    }
  }

  /**
   * Handles PUBACK, or PUBREC with an error, which ends the exchange. Unknown identifiers are ignored. Returns false if
   * the in-flight message expects a different packet.
   */
  acknowledge(packetId: number, qos: QoS): boolean {
    const message = this.#queue?.inflight(packetId)
    if (message === undefined) return true
    if (message.qos !== qos || message.publication === undefined) return false
    this.#history?.saveDeliveredId(message)
    this.#complete(message)
    return true
  }

  /** Handles PUBREC. Returns false if the identifier is not in flight, and undefined if its message is not at QoS 2. */
  release(packetId: number): boolean | undefined {
    const message = this.#queue?.inflight(packetId)
    if (message === undefined) return false
    if (message.qos !== 2) return undefined
    if (message.publication !== undefined) {
      this.#history?.saveDeliveredId(message)
      this.#queue?.release(message)
      if (this.isJournaled) this.#services.journal.release(this.clientId, message.position)
    }
    return true
  }

  /** Handles PUBCOMP. Unknown identifiers are ignored. Returns false if the message expects a different packet. */
  complete(packetId: number): boolean {
    const message = this.#queue?.inflight(packetId)
    if (message === undefined) return true
    if (message.qos !== 2 || message.publication !== undefined) return false
    this.#complete(message)
    return true
  }

  /** Called on disconnect. In-flight messages are requeued for the next connection. */
  detach(): void {
    this.client = undefined
    this.queueDeliveries?.connectionEnded()
    this.#queue?.rewind()
    this.#services.slow.detached(this)
    this.unload()
  }

  /** Reduces the memory use of an offline session, without changing its behaviour. */
  compact(): void {
    this.subscriptions.pack()
    const queue = this.#queue
    if (queue === undefined || queue.isReading || !this.#isDormant) return
    if (queue.size > 0) queue.unload(0)
    else if (this.queueDeliveries === undefined) {
      this.#nextPosition = queue.nextPosition
      this.#queue = undefined
    }
  }

  /**
   * True if the session is `#isDormant` with packed subscriptions. It then has no shared or queue subscription, so it competes with no
   * other session for messages.
   */
  get isPassive(): boolean {
    return this.subscriptions.isPacked && this.#isDormant
  }

  /** True for an offline, journaled client session with no current or recent migration. Its messages can normally stay on disk only. */
  get #isDormant(): boolean {
    if (this.#client !== undefined || !this.isJournaled || !this.isClient) return false
    return (this.departure ?? this.arrival) === undefined && this.tails.length === 0
  }

  /** The delivery queue, created on first use. Exposed for migration, durable queues and inspection. */
  get queue(): DeliveryQueue {
    return this.#messages()
  }

  /** Removes the messages below `position`, which the new owner has stored. */
  dropQueued(position: number): void {
    for (const message of this.#queue?.dropBelow(position) ?? []) this.#forget(message.position)
  }

  /**
   * Evicts a journaled session's messages beyond the in-memory window. Skipped while migration tails are pending, because a tail's messages
   * may have to be inserted among the evicted ones.
   */
  unload(): void {
    if (this.isJournaled && this.tails.length === 0) this.#queue?.unload()
  }

  /**
   * Adds a message forwarded by the previous owner, subject to the queue's limits and drop policy. If its position is taken or
   * delivery has passed it, it gets a later one. `gap` is the start of the range reserved for this tail (`gapFor`).
   */
  addTail(record: QueuedRecord, gap = Infinity): void {
    const queue = this.#messages()
    if (!this.#makeRoom(queue, queuedBytes(record.publication))) return
    const place = this.#placeFor(record.position, gap) ?? queue.nextPosition
    this.insert(place === record.position ? record : { ...record, position: place })
  }

  /** Moves a waiting message forward to the position it has in a migration tail, if it can still be inserted earlier than it is. */
  advance(waiting: QueuedRecord, position: number, gap: number): void {
    const place = this.#placeFor(position, gap)
    if (place === undefined || place >= waiting.position) return
    this.#messages().take(waiting.position)
    if (this.isJournaled) this.#services.journal.dequeue(this.clientId, waiting.position)
    this.insert({ ...waiting, position: place })
  }

  /**
   * Returns `position` if a message can still be inserted there. Otherwise returns an open position in the reserved range that starts at
   * `gap` (or after it, if it is used up), or undefined if `gap` is Infinity.
   */
  #placeFor(position: number, gap: number): number | undefined {
    const queue = this.#messages()
    if (queue.isOpen(position)) return position
    return gap === Infinity ? undefined : queue.openFrom(gap, endOfGap(gap))
  }

  /** Stores a message of a migration tail at its final position. */
  protected insert(record: QueuedRecord): void {
    this.#reauthorizeBelow = Math.max(this.#reauthorizeBelow, record.position + 1) // the message was authorized on another node
    const storeSequence = this.isJournaled ? this.#services.journal.enqueue(this.clientId, record) : 0
    const { position, target, publication } = record
    const queue = this.#messages()
    // A single tail arrives in order, so none of its later messages has to be inserted among those left on disk.
    if (this.isJournaled && target === undefined && this.tails.length <= 1 && queue.isBeyondWindow(position))
      queue.addStored(position, queuedBytes(publication))
    else queue.insert({ ...record, duplicate: false, storeSequence })
  }

  /** Returns false if the message is dropped. */
  #deliver(publication: Publication, match: LocalMatch, retain: boolean): boolean {
    if (this.#isEnded) return false // the session ended while this publication was being delivered to other sessions
    const qos = Math.min(publication.qos, match.qos) as QoS
    if (qos > 0) {
      const byteCount = queuedBytes(publication)
      if (!this.#makeRoom(this.#messages(), byteCount)) return false
      this.#enqueue(publication, match, qos, retain, byteCount)
    } else if (this.client?.sendUnacknowledged(publication, retain, match) === true) {
      this.#services.stats.publishesSent++
    } else return false
    return true
  }

  #enqueue(publication: Publication, match: LocalMatch, qos: QoS, retain: boolean, byteCount: number): void {
    const queue = this.#messages()
    const { subscriptionIdentifiers, group, filter } = match
    const { journal } = this.#services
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
    if (this.isJournaled) message.storeSequence = journal.enqueue(this.clientId, message, this.#isDormant)
    if (this.#sendAtOnce(queue, message, publication)) return
    const mayUnload = this.isJournaled && group === undefined && this.tails.length === 0
    if (mayUnload && (this.#isDormant || queue.isBeyondWindow(position))) queue.addStored(position, byteCount)
    else queue.add(message)
    this.pump()
  }

  /** Fast path: sends a new QoS 1 message, bypassing the waiting list. Returns false if it must be queued instead. */
  #sendAtOnce(queue: DeliveryQueue, message: QueuedMessage, publication: Publication): boolean {
    const client = this.#client
    if (client === undefined || message.qos !== 1 || client.requiresCommit || !this.isClient) return false
    if (!queue.isClear || queue.inflightCount >= client.inflightMax) return false
    if (this.isExpired(publication) || !client.canSendAcknowledged()) return false
    queue.addSent(message)
    if (client.sendAcknowledged(message, publication)) {
      this.#services.stats.publishesSent++
    } else {
      this.#services.stats.droppedTooLarge++
      this.#complete(message)
    }
    return true
  }

  /** Applies the queue limits and the drop policy. Returns false if the new message is dropped. */
  #makeRoom(queue: DeliveryQueue, byteCount: number): boolean {
    const { slow, room, stats, options } = this.#services
    const { queueMessagesMax, queueBytesMax, queueDrop } = options
    // While the node is short of disk or memory, an offline client's queue counts as full. A connected client's has only its own limits.
    let isNodeFull = this.client === undefined && room.isFull
    while (isNodeFull || queue.size >= queueMessagesMax || queue.byteCount + byteCount > queueBytesMax) {
      const isWithinExcess =
        queue.size < queueMessagesMax + limits.sessionExcessMessagesMax &&
        queue.byteCount + byteCount <= queueBytesMax + limits.sessionExcessBytesMax
      if (isWithinExcess && slow.mayExceed(this)) return true
      stats.droppedQueueFull++
      slow.dropped(this)
      // In-flight messages cannot be dropped.
      if (queueDrop === 'newest' || queue.waitingCount === 0) return false
      this.#forget(queue.dropNext())
      isNodeFull = false
    }
    return true
  }

  #complete(message: QueuedMessage): void {
    this.#queue?.complete(message)
    // QoS 1 permits a duplicate after a crash. A durable queue instead confirms acknowledgements once they are committed.
    if (message.qos === 1 && this.isJournaled && this.isClient)
      this.#services.journal.dequeueLazily(this.clientId, message.position)
    else this.#forget(message.position)
    this.pump()
  }

  #forget(position: number): void {
    if (this.isJournaled) this.#services.journal.dequeue(this.clientId, position)
  }

  #messages(): DeliveryQueue {
    if (this.#queue === undefined) {
      const { stats, options } = this.#services
      this.#queue = new DeliveryQueue(stats.queued, options.queueWindow, this.positionsInFlight)
      this.#queue.skipTo(this.#nextPosition)
      if (this.#isEnded) this.#queue.leaveTotals()
    }
    return this.#queue
  }
}

const NO_TAILS: readonly TailMark[] = []
/** Held publishers resume once a full session has drained to this fraction of its limits, or earlier on a timeout or disconnect. */
const RESUME_FRACTION = 7 / 8

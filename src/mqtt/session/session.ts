/**
 * One client's session, whether the client is connected or offline: its identity, subscriptions, will and stored record.
 *
 * Its outgoing messages are in its base classes. A session does not talk to other nodes or encode packets.
 */
import type { ClientId, FencingToken, Incarnation } from '../../../core/ids.ts'
import { STAMP_AHEAD_MS_MAX } from '../../../core/hybrid-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { Grant, IdentityStamps } from '../../../core/ports/access-policy.ts'
import type { RoomWatch } from '../../../core/ports/room-watch.ts'
import type { LocalDelivery, LocalSubscription } from '../../../core/ports/routing.ts'
import type { SessionRecord, StoredSession, TailMark } from '../../../core/ports/storage/session-journal.ts'
import { varintBytes } from '../../../core/publication.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { topicMatches } from '../../../core/topic.ts'
import { isLinkTopic } from '../bridges/link-protocol.ts'
import { ClientPublications } from '../connection/client-publications.ts'
import type { SessionArrival } from '../migration/arrival-state.ts'
import type { QueueDeliveries, SessionClient } from './session-client.ts'
import { hasHistory, SessionHistory } from '../migration/session-history.ts'
import { hasWindowSpace } from './inflight-windows.ts'
import { SessionRights } from './session-rights.ts'
import { SessionSubscriptions } from './session-subscriptions.ts'
import { restoreSuspensions, suspensionHashOf, suspensionKeyOf } from './suspension-keys.ts'
import { heldFrom } from '../migration/tail-marks.ts'
import { ANY_PACKET_BYTES } from '../wire/packet-types.ts'
import type { Will } from '../wills/will.ts'
import { orphansOf, type SessionOrphans } from './shared-messages.ts'
import { SessionDelivery } from './session-delivery.ts'
import type { MqttServices } from '../mqtt-services.ts'

export class Session extends SessionDelivery implements LocalDelivery {
  token: FencingToken
  /** False for a restored session, and for one that has begun to migrate away, until this incarnation claims its ownership. */
  isClaimed: boolean
  /** True while a restored session awaits its `DeferredVerification`. */
  mayBeStale = false
  /** True until a CONNACK has told a client of the session. Until then, Session Present is 0. */
  isUnannounced = false
  /** Seconds for which the session outlives its connection; 0 ends it with the connection. */
  expiryIntervalSeconds = 0
  disconnectedAtMs: number | undefined
  /** When the CONNECT of the latest connection that has closed arrived, by `Clock.now`. It is not stored. */
  lastConnectAtMs: number | undefined
  readonly subscriptions: SessionSubscriptions
  #publications: ClientPublications | undefined
  /**
   * This node's earlier incarnations, newest first, set at its start. The session needs no further message of those above `arrivedAfter`.
   */
  outlived: readonly Incarnation[] | undefined
  /** The will of the current connection, or of the last one until it is published. Only `Wills` changes it. */
  will: Will | undefined
  /** The Maximum Packet Size of the latest connection to this node. It is neither stored nor migrated. */
  #packetBytesMax = ANY_PACKET_BYTES
  /** See `SessionRecord.inflightWindow`. */
  #inflightWindow = 0
  #rights = SessionRights.unidentified
  /** The subscriptions that SUBSCRIBE would now refuse, if any. They deliver nothing until the rights allow them again. */
  #refused: ReadonlyMap<string, LocalSubscription> | undefined
  /** The `suspensionKeyOf` each subscription that the authorization service has denied. */
  #suspended: Set<string> | undefined
  /** The durable-queue messages that the client holds; undefined until it consumes from a queue. */
  queueDeliveries: QueueDeliveries | undefined

  constructor(clientId: ClientId, token: FencingToken, isClaimed: boolean, services: MqttServices) {
    super(clientId, services)
    this.token = token
    this.isClaimed = isClaimed
    this.subscriptions = new SessionSubscriptions(this, services)
  }

  /** Migration and deduplication state, created on first use. */
  get history(): SessionHistory {
    return (this.existingHistory ??= new SessionHistory(this, this.services))
  }

  /** Previous owners whose migration tail is still pending. */
  get tails(): readonly TailMark[] {
    return this.existingHistory?.tails ?? NO_TAILS
  }

  /** Deduplication state during and shortly after a migration to this node. */
  get arrival(): SessionArrival | undefined {
    return this.existingHistory?.arrival
  }

  /** State of the messages that the client publishes. */
  get publications(): ClientPublications {
    return (this.#publications ??= new ClientPublications(this, this.services.journal))
  }

  /** Sets the identity of the connecting client and its own ACL, if any. An empty username means anonymous. */
  identify(username = '', ownRules?: Grant['rules']): void {
    const isSameIdentity = this.#rights.isForIdentity(username, ownRules)
    const wasLimited = this.rights.isLimited
    const wasLinkUser = this.#isLinkUser
    // The same identity may have lost rights in a change that `Reauthorization` has yet to apply to this session.
    this.#setRights(SessionRights.of(this.clientId, this.services.access.policy, username, ownRules))
    this.#reviewSubscriptions()
    if (isSameIdentity) return
    // A login with another identity does not inherit the subscriptions that it may not make.
    for (const text of this.#refused?.keys() ?? [])
      if (!this.isSuspended(text)) this.subscriptions.remove(text)
    if (
      (wasLimited || this.rights.isLimited || wasLinkUser !== this.#isLinkUser) &&
      this.subscriptions.size > 0
    )
      this.services.index.clearMatchCache()
  }

  /** Recomputes the permissions after a change to the users or ACLs. */
  reauthorize(): void {
    this.#setRights(
      this.#rights.reauthorized(this.clientId, this.services.access.policy, atMs => this.#wasOfflineAt(atMs)),
    )
    // Packed subscriptions are slow to read. They are reviewed when the client connects, before its backlog is sent.
    if (!this.isPassive) this.#reviewSubscriptions()
    this.services.index.clearMatchCache()
  }

  /** Whether the session's user and tenant still hold their names. Unlike `rights`, this follows the directory without delay. */
  get standing(): ReturnType<IdentityStamps['standingOf']> {
    const { username, stamp } = this.#rights
    const stamps = this.services.access.policy.rules?.users?.stamps
    return stamps?.standingOf({ clientId: this.clientId, username, stamp }) ?? 'current'
  }

  get isTenantDeleted(): boolean {
    const { username, stamp } = this.#rights
    const stamps = this.services.access.policy.rules?.users?.stamps
    return stamps?.standingOf({ clientId: this.clientId, username, stamp }, ['tenant']) === 'deleted'
  }

  /** See `WasOfflineAt`. The time is from another node's clock. */
  #wasOfflineAt(wallMs: number): boolean {
    const { timeline, clock } = this.services
    if (this.disconnectedAtMs === undefined) return false
    const earliestMs = wallMs - STAMP_AHEAD_MS_MAX
    return timeline.wallAt(this.disconnectedAtMs) < earliestMs && earliestMs <= clock.wallNow()
  }

  /** Records the authorization service's decision about a subscription, given as subscribed. If this returns true, call `saveRecord`. */
  setSuspended(text: string, isSuspended: boolean): boolean {
    if (isSuspended === this.isSuspended(text)) return false
    if (isSuspended) (this.#suspended ??= new Set()).add(suspensionKeyOf(text))
    else this.#suspended?.delete(suspensionKeyOf(text))
    this.#reviewSubscriptions()
    return true
  }

  /** Resumes the subscriptions that the authorization service has denied. */
  endSuspensions(): void {
    if (this.#suspended === undefined) return
    this.#suspended = undefined
    this.#reviewSubscriptions()
    this.saveRecord()
  }

  isSuspended(text: string): boolean {
    return this.#suspended?.has(suspensionKeyOf(text)) === true
  }

  /** False if `mayRead` allows every topic. */
  get isRestricted(): boolean {
    return this.#rights.isLimited || this.#refused !== undefined
  }

  #reviewSubscriptions(): void {
    const { rights } = this
    // The backlog may still have messages of a refused subscription that has been removed.
    const earlier = this.queuedCount > 0 ? (this.#refused ?? []) : []
    const candidates =
      rights.isLimited || this.#suspended !== undefined ? [...earlier, ...this.subscriptions] : []
    const refused = candidates.flatMap(([text, subscription]): [string, LocalSubscription][] => {
      const { filter, group } = subscription
      if (isQueueFilter(text))
        return this.isSuspended(text) ? [[text, { ...subscription, filter: suspensionKeyOf(text) }]] : []
      return this.isSuspended(text) || !rights.maySubscribe(filter, group) ? [[text, subscription]] : []
    })
    const suspended = this.#suspended?.intersection(new Set(refused.map(([text]) => suspensionKeyOf(text))))
    this.#suspended = suspended?.size === 0 ? undefined : suspended
    if (refused.length === 0 && this.#refused === undefined) return
    this.#refused = refused.length === 0 ? undefined : new Map(refused)
    this.reauthorizeBelow = this.existingQueue?.nextPosition ?? 0
    this.services.index.clearMatchCache()
  }

  #setRights(rights: SessionRights): void {
    this.#rights = rights
    this.reauthorizeBelow = this.existingQueue?.nextPosition ?? 0
  }

  get rights(): SessionRights {
    return this.#rights
  }

  /**
   * The authorization point for everything that is sent to the client: live, retained and queued messages, and retransmissions. `group`
   * is that of a shared subscription. For a durable queue or stream, `topic` is its `aclTopicOf`.
   */
  mayRead(topic: string, group?: string): boolean {
    if (!this.#rights.mayRead(topic) || (isLinkTopic(topic) && !this.#isLinkUser)) return false
    return this.#refused === undefined || !this.#matchesOnly(this.#refused, topic, group)
  }

  get #isLinkUser(): boolean {
    return this.services.links?.isLinkUser(this.#rights.username) === true
  }

  /**
   * A queued message can outlive its subscription, and a restart or migration forgets that a removed subscription was refused. Such a
   * message is therefore sent only if the client may subscribe to its topic.
   */
  protected mayReadQueued(topic: string, group?: string): boolean {
    if (!this.mayRead(topic, group)) return false
    if (!this.isClient || this.#rights.maySubscribe(topic, group)) return true
    for (const [, subscription] of this.subscriptions)
      if (subscription.group === group && topicMatches(subscription.filter, topic)) return true
    return false
  }

  /** True if one of the `refused` subscriptions matches the topic, and no other does. */
  #matchesOnly(
    refused: ReadonlyMap<string, LocalSubscription>,
    topic: string,
    group: string | undefined,
  ): boolean {
    const matches = (subscription: LocalSubscription): boolean =>
      subscription.group === group && topicMatches(subscription.filter, topic)
    if (![...refused.values()].some(matches)) return false
    return [...this.subscriptions].every(
      ([text, subscription]) => refused.has(text) || !matches(subscription),
    )
  }

  get isUnverified(): boolean {
    return this.#rights.isUnverified
  }

  get client(): SessionClient | undefined {
    return this.attachedClient
  }

  set client(client: SessionClient | undefined) {
    const wasConnected = this.isConnected
    this.attachedClient = client
    if (this.isConnected !== wasConnected) this.subscriptions.connectionChanged()
  }

  get canTakeShared(): boolean {
    return this.#freeWindow > 0
  }

  get demand(): number {
    const { queueMessagesMax } = this.services.options
    // Large messages fill the queue before they fill the window, and would be refused.
    if ((this.existingQueue?.byteCount ?? 0) > this.bytesMax / 2) return 0
    return Math.max(0, Math.min(this.#freeWindow, queueMessagesMax - this.queuedCount))
  }

  limitPacketSize(bytesMax: number): void {
    this.#packetBytesMax = Math.min(bytesMax, ANY_PACKET_BYTES)
  }

  sizeLimit(subscriptionIdentifiers: readonly number[]): number {
    if (this.#packetBytesMax === ANY_PACKET_BYTES) return Infinity
    let extraBytes = (this.attachedClient?.topicAliasMax ?? 0) > 0 ? 3 : 0
    for (const identifier of subscriptionIdentifiers) extraBytes += 1 + varintBytes(identifier)
    // Further properties can add a byte to each of the packet's two length fields.
    return this.#packetBytesMax - (extraBytes === 0 ? 0 : extraBytes + 2)
  }

  watchRoom(): RoomWatch<LocalDelivery> {
    const changes = this.services.roomChanges
    // A durable queue has rules of its own for `hasRoomFor`.
    const roomBytes = this.isClient ? this.watchQueue(() => changes.noteChanged(this)) : Infinity
    return { roomBytes, changes }
  }

  get canStoreBacklog(): boolean {
    return this.isJournaled && this.canHoldMore && !this.isCongested
  }

  get canTakeOrphans(): boolean {
    return this.isConnected ? this.canHoldMore : this.hasRoom && !this.services.room.isFull
  }

  get #freeWindow(): number {
    const client = this.attachedClient
    if (client === undefined || client.isStalled === true) return 0
    if ((client.unreadBytes ?? 0) > limits.sharedReadyBytesMax) return 0
    const queue = this.existingQueue
    if (queue === undefined) return client.inflightMax
    if (queue.nextPosition >= queue.holdFrom || !hasWindowSpace(this, client)) return 0
    return client.inflightMax - queue.inflightCount - queue.waitingCount
  }

  get isStalled(): boolean {
    return this.attachedClient?.isStalled === true
  }

  get isCongested(): boolean {
    return (this.attachedClient?.unreadBytes ?? 0) > limits.clientOutputBytesMax / 2
  }

  /** True if, after a migration, messages routed directly to this node wait without a timeout for the previous owners' backlog. */
  get waitsForTails(): boolean {
    return false
  }

  /** False once holding more messages for a migration tail could cause drops: the queue is half full, or the node is short of space. */
  get canHoldMore(): boolean {
    const { options, room } = this.services
    const { size, byteCount } = this.queue
    return !room.isFull && size < options.queueMessagesMax / 2 && byteCount < this.bytesMax / 2
  }

  /** See `LocalDelivery.partitionRoute`. */
  get partitionRoute(): string | undefined {
    return undefined
  }

  /** Call with a new connection's in-flight window, and commit `record()` before sending. Messages of a wider one may still be queued. */
  widenWindow(window: number): void {
    this.#inflightWindow = Math.max(this.#inflightWindow, window)
  }

  /** Returns the stored state, apart from the will, subscriptions and messages. */
  record(): SessionRecord {
    return {
      clientId: this.clientId,
      token: this.token,
      expiryIntervalSeconds: this.expiryIntervalSeconds,
      disconnectedAtMs: this.disconnectedAtMs,
      ...(this.isUnannounced && { isUnannounced: true }),
      ...this.rights.record(),
      ...(this.will?.login && { login: this.will.login }),
      ...(this.#suspended && { suspended: Array.from(this.#suspended, suspensionHashOf) }),
      ...(this.disconnectedAtMs !== undefined &&
        this.isClient && { unsentFrom: this.queuedCount === 0 ? 0 : this.queue.unsentFrom }),
      ...(this.#inflightWindow > this.services.options.inflightMax && {
        inflightWindow: this.#inflightWindow,
      }),
      ...(this.departure === undefined ? {} : { departure: this.departure }),
      ...this.existingHistory?.record(),
    }
  }

  /** Stores `record()`, if the session is journaled. */
  saveRecord(): void {
    if (this.isJournaled) this.services.journal.putSession(this.record())
  }

  /** Initializes a new session from the journal or from a migration. `sent`: the positions already sent, if known. */
  restore(stored: StoredSession, sent?: ReadonlySet<number>): void {
    const { expiryIntervalSeconds, disconnectedAtMs, departure, unsentFrom } = stored.session
    this.isJournaled = true
    this.isUnannounced = stored.session.isUnannounced === true
    this.expiryIntervalSeconds = expiryIntervalSeconds
    this.disconnectedAtMs = disconnectedAtMs
    this.departure = departure
    if (hasHistory(stored.session)) this.history.restore(stored.session)
    const { login } = stored.session
    this.will = stored.will && login ? { ...stored.will, login } : stored.will
    if (departure?.isWithdrawn !== true) {
      if (stored.subscriptionList === undefined) this.subscriptions.restore(stored.subscriptions)
      else this.subscriptions.restoreList(stored.subscriptionList)
    }
    this.#inflightWindow = sent?.size ?? Math.min(stored.session.inflightWindow ?? 0, stored.queue.length)
    const window = Math.max(this.#inflightWindow, this.services.options.inflightMax)
    const held = stored.queue.length === 0 ? Infinity : heldFrom(this.tails)
    if (stored.rest?.expiries !== undefined) this.services.sweeper.restore(this, stored.rest.expiries)
    // The journal has no sent flags. Without `sent`, assume that the first `window` messages were sent, except those held for a tail.
    for (const entry of stored.queue) {
      const mayBeSent = this.queuedCount < window && entry.position < Math.min(held, unsentFrom ?? Infinity)
      const wasSent = sent?.has(entry.position) ?? mayBeSent
      if (wasSent && !this.services.windows.fillsShare(this.queuedCount, this.queue.byteCount))
        this.queue.unacknowledgedBelow = entry.position + 1
      this.queue.restore(entry, wasSent)
      if ('publication' in entry)
        this.services.sweeper.add(this, entry.position, entry.publication.expiresAtMs)
      if ('target' in entry && entry.target !== undefined) this.services.sharedRecipients.add(this.clientId)
    }
    if (stored.rest !== undefined) this.queue.restoreRest(stored.rest)
    if (stored.rest?.shared !== undefined) this.services.sharedRecipients.add(this.clientId)
    this.watchIfLarge()
    // The positions that were left free for the copies of the last message are not stored.
    if (this.queuedCount > 0 && this.services.overlaps.mayCopy(stored))
      this.queue.skipTo(this.queue.nextPosition + this.subscriptions.size)
    if (unsentFrom !== undefined && unsentFrom > 0) this.queue.skipTo(unsentFrom)
    if (stored.received.length > 0) this.publications.restore(stored.received)
    // In a migration tail, a subscription matches only the positions from its `fromPosition` on, so new messages must not get lower ones.
    for (const { fromPosition } of stored.subscriptions)
      if (fromPosition !== undefined) this.queue.skipTo(fromPosition)
    // Below the positions in `departure`, a new message would be mistaken for one that was handed over or queued before the session left.
    if (departure !== undefined) {
      this.offeredBelow = Infinity
      this.queue.skipTo(departure.nextPosition)
      this.queue.skipTo(departure.restTo ?? 0)
      // The record omits the wills that arrived since the session began to leave.
      for (const entry of stored.queue)
        if ('publication' in entry && entry.target === undefined && entry.position >= departure.nextPosition)
          this.recordWill(entry.publication)
    }
    this.#setRights(
      SessionRights.restore(this.clientId, this.services.access.policy, stored.session, atMs =>
        this.#wasOfflineAt(atMs),
      ),
    )
    if (stored.session.suspended === undefined) return
    this.#suspended = restoreSuspensions(stored.session.suspended, this.subscriptions)
    this.#reviewSubscriptions()
  }

  /** Returns the messages that the session leaves behind if it ends now. Call it after `detach`. */
  orphanedMessages(): SessionOrphans {
    return orphansOf(this.existingQueue, this.isDeparting ? this.offeredBelow : undefined)
  }

  /** Keeps the session on this node after a migration that did not complete, if any. The caller stores the record. */
  cancelDeparture(): void {
    this.departure = undefined
    this.existingHistory?.keepTailWills()
  }

  markHandedOver(): void {
    if (this.departure === undefined || this.departure.isHandedOver === true) return
    this.departure = { ...this.departure, isHandedOver: true }
    this.saveRecord()
  }

  /** Removes the ended session from routing and frees its queue. The caller must update the journal. */
  withdraw(mayReturn = false): void {
    this.subscriptions.unroute(mayReturn)
    this.arrival?.end()
    this.services.slow.forget(this)
    this.services.repeats.forget(this)
    this.services.sweeper.forget(this)
    this.existingQueue?.leaveTotals()
    this.existingQueue = undefined
    this.isEnded = true
  }

  /** Called on disconnect. In-flight messages are requeued for the next connection. */
  detach(): void {
    this.client?.pendingRetained?.close()
    this.client?.waitingQos0?.takeAll()
    this.client = undefined
    this.queueDeliveries?.connectionEnded()
    this.existingQueue?.rewind()
    // Messages that are queued from now on must not count as sent after a restart, or they would never expire.
    this.#inflightWindow = Math.min(this.#inflightWindow, this.queuedCount)
    this.services.slow.detached(this)
    this.unload()
  }

  /** Reduces the memory use of an offline session, without changing its behaviour. */
  compact(): void {
    this.subscriptions.pack()
    if (this.isDormant) this.compactQueue(this.queueDeliveries === undefined)
  }

  /**
   * True if the session is `isDormant` with packed subscriptions. It then has no shared or queue subscription, so it competes with no
   * other session for messages.
   */
  get isPassive(): boolean {
    return this.subscriptions.isPacked && this.isDormant
  }

  /** True for an offline, journaled client session with no current or recent migration. Its messages can normally stay on disk only. */
  protected get isDormant(): boolean {
    if (this.attachedClient !== undefined || !this.isJournaled || !this.isClient) return false
    return (this.departure ?? this.arrival) === undefined && this.tails.length === 0
  }
}

const NO_TAILS: readonly TailMark[] = []

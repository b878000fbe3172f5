/**
 * The node's sessions, connected or offline, and the ways they end, such as takeover by another node, replacement or expiry.
 *
 * Invariant: there is at most one session per client id, with at most one connection.
 */
import type { ClientId, FencingToken } from '../../../core/ids.ts'
import type { SessionEnded } from '../../../core/ports/operator/client-events.ts'
import type { DiscardReason } from '../../../core/losses/discard-reasons.ts'
import type { StoredSession } from '../../../core/ports/storage/session-journal.ts'
import type {
  ConnectAttempt,
  StoredWill,
  LeavingSession,
  SessionHolder,
} from '../../../core/ports/session-ownership.ts'
import type { PublisherOrder } from '../../../core/ports/routing.ts'
import { tenantOfClientId } from '../../../core/directory/tenant-names.ts'
import type { UserCheck, UserVerdict } from '../../../core/user-binding.ts'
import type { PendingEstablishments } from '../connection/pending-establishments.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { ColdSessions } from './cold-sessions.ts'
import type { OrphanedMessages } from './orphaned-messages.ts'
import type { Session } from './session.ts'
import type { SessionOrphans } from './shared-messages.ts'
import { judgeUser } from './session-binding.ts'
import { SessionExpiry } from './session-expiry.ts'
import type { Wills } from '../wills/wills.ts'
import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { limits } from '../../../core/limits.ts'
import { TenantCounter } from '../../../core/directory/tenant-counter.ts'

/** How long after a session's expiry `endIfOverdue` ends it. `endExpired` normally ends it within a second. */
const OVERDUE_MS = 2000

/** CONNECTs that are at most this far apart count as concurrent, and either may take over the other. */
const CONCURRENT_CONNECT_MS = 1000

/** The rate at which `#unsavedDisconnects` is written. */
const SAVES_PER_SECOND = 2000

/** A request that is unconfirmed after this time was abandoned: its claim has ended long ago. */
const CONFIRMATION_MS_MAX = 600_000

const DISCARD_REASONS: Record<SessionEnded['why'], DiscardReason> = {
  connection: 'session-closed',
  expired: 'session-expired',
  anew: 'session-replaced',
  deleted: 'deleted',
  shortage: 'session-evicted',
  quota: 'session-evicted',
}

export class HeldSessions implements SessionHolder {
  readonly #services: MqttServices
  readonly #wills: Wills
  readonly #orphans: OrphanedMessages
  readonly #pending: PendingEstablishments
  readonly #byId = new Map<ClientId, Session>()
  readonly #expiry: SessionExpiry
  readonly cold: ColdSessions
  /** Sessions that `Reauthorization` has yet to end because their user was deleted, or whose new identity stamp it has yet to store. */
  readonly unsettled = new Set<Session>()
  /** Other nodes' requests that await confirmation. `hasConnected`: a client has connected here meanwhile. */
  readonly #unconfirmedRequests = new Map<ClientId, { readonly sinceMs: number; hasConnected: boolean }>()
  /**
   * Restored sessions whose stored record still says "connected". Until that is overwritten, every restart would reset their time offline.
   */
  readonly #unsavedDisconnects: Session[] = []
  /** False until the node has joined and synchronized with its peers. Until then CONNECTs wait, and so do its sessions' wills. */
  isServing = false
  #isStopped = false
  queueCount = 0
  readonly tenantSessions = new TenantCounter()
  /** Sessions on the other members by tenant, as the leader last reported them. */
  tenantSessionsElsewhere: ReadonlyMap<string, number> = new Map()

  constructor(
    services: MqttServices,
    wills: Wills,
    orphans: OrphanedMessages,
    pending: PendingEstablishments,
  ) {
    this.#services = services
    this.#wills = wills
    this.#orphans = orphans
    this.#pending = pending
    this.cold = new ColdSessions(services, (session, disconnectedAtMs) => {
      this.#byId.set(session.clientId, session)
      this.restored(session, disconnectedAtMs)
    })
    this.#expiry = new SessionExpiry(services, {
      loaded: this.#byId,
      candidates: beforeMs => (this.cold.earliestExpiryMs < beforeMs ? this.values() : this.#byId.values()),
      mayExpire: () => this.mayExpire,
      expire: session => {
        services.stats.sessionsExpired++
        this.endOwned(session, 'expired')
      },
    })
  }

  /** Live view of the sessions that are not cold. A scan for state that no cold session has uses it instead of `values`. */
  get loaded(): ReadonlyMap<ClientId, Session> {
    return this.#byId
  }

  get size(): number {
    return this.#byId.size + this.cold.size
  }

  /** Number of sessions, without those that store a queue partition. */
  get clientCount(): number {
    return this.size - this.queueCount
  }

  has(clientId: ClientId): boolean {
    return this.#byId.has(clientId) || this.cold.has(clientId)
  }

  get(clientId: ClientId): Session | undefined {
    return this.#byId.get(clientId) ?? this.cold.load(clientId)
  }

  /** Returns a snapshot of the client ids, without loading cold sessions. */
  clientIds(): ClientId[] {
    return [...this.#byId.keys()].concat(this.cold.clientIds())
  }

  /** Iterates over all sessions, and loads the cold ones last. It skips removed sessions, and may skip those that are added meanwhile. */
  *values(): Generator<Session, undefined> {
    yield* this.#byId.values()
    for (const clientId of this.cold.clientIds()) {
      const session = this.get(clientId)
      if (session !== undefined) yield session
    }
  }

  /** Adds a stored session as a cold one. Returns false if it must be loaded at once. */
  putCold(stored: StoredSession): boolean {
    if (!this.cold.add(stored)) return false
    this.tenantSessions.add(tenantOfClientId(stored.session.clientId), 1)
    return true
  }

  /** Adds the session. It replaces any other session with the same client id, which the caller must have removed from routing. */
  put(session: Session): void {
    const { size } = this.#byId
    if (this.#byId.set(session.clientId, session).size > size) this.#count(session, 1)
    const request = this.#unconfirmedRequests.get(session.clientId)
    if (request !== undefined) request.hasConnected = true
  }

  /** `claiming` is the client's connection that waits for a claim, if any. */
  hasNewerConnection(clientId: ClientId, connectAtMs: number, claiming?: ConnectAttempt): boolean {
    const attached =
      this.loaded.get(clientId)?.client?.connection ?? this.#pending.requestOf(clientId)?.connection
    const current = claiming?.isAbandoned === false ? claiming : attached
    return (current?.connectAtMs ?? -Infinity) - connectAtMs > CONCURRENT_CONNECT_MS
  }

  hadNewerConnection(clientId: ClientId, connectAtMs: number): boolean {
    return (this.loaded.get(clientId)?.lastConnectAtMs ?? -Infinity) - connectAtMs > CONCURRENT_CONNECT_MS
  }

  expectConfirmation(clientId: ClientId): void {
    this.#unconfirmedRequests.delete(clientId)
    this.#unconfirmedRequests.set(clientId, { sinceMs: this.#services.clock.now(), hasConnected: false })
    evictOldest(this.#unconfirmedRequests, limits.claimsWaitingMax)
  }

  isConfirmationOutdated(clientId: ClientId, ageMs: number | undefined): boolean {
    const request = this.#unconfirmedRequests.get(clientId)
    if (request === undefined) return false
    this.#unconfirmedRequests.delete(clientId)
    if (request.hasConnected) return true
    if (ageMs === undefined) return false
    const connectAtMs = request.sinceMs - ageMs
    return this.hasNewerConnection(clientId, connectAtMs) || this.hadNewerConnection(clientId, connectAtMs)
  }

  /** Returns the number of the tenant's sessions in the cluster. */
  sessionsOf(tenant: string): number {
    return this.tenantSessions.of(tenant) + (this.tenantSessionsElsewhere.get(tenant) ?? 0)
  }

  #count({ isClient, clientId }: Session, change: 1 | -1): void {
    if (isClient) this.tenantSessions.add(tenantOfClientId(clientId), change)
    else this.queueCount += change
  }

  serve(): void {
    this.isServing = true
    for (const session of this.#byId.values()) {
      if (session.departure === undefined) this.#wills.report(session, 'offline') // a departing session's will migrates too
    }
    this.#wills.serve()
  }

  stop(): void {
    this.#isStopped = true
  }

  /** True while the node is serving and not suspended. Otherwise it could not publish expired sessions' wills. */
  get mayExpire(): boolean {
    return this.isServing && !this.#isStopped && this.#services.ownership.mayAcknowledge()
  }

  /** Ends the sessions that have expired. Call every second. */
  endExpired(): void {
    this.#expiry.check()
    for (const session of this.#unsavedDisconnects.splice(-SAVES_PER_SECOND))
      if (this.#byId.get(session.clientId) === session && isUnclaimed(session)) session.saveRecord()
    const oldestMs = this.#services.clock.now() - CONFIRMATION_MS_MAX
    for (const [clientId, { sinceMs }] of this.#unconfirmedRequests) {
      if (sinceMs > oldestMs) break
      this.#unconfirmedRequests.delete(clientId)
    }
  }

  /**
   * Call for a session from the journal. If its client was connected when the previous incarnation ended, it counts as offline since
   * `sinceMs`.
   */
  restored(session: Session, sinceMs = this.#services.timeline.now()): void {
    // `PresenceEvents` saves the record itself, after it has reported the crash.
    const mustSave = session.isClient && this.#services.options.presenceEvents !== true
    if (session.disconnectedAtMs === undefined && mustSave) this.#unsavedDisconnects.push(session)
    session.disconnectedAtMs ??= sinceMs
    this.wentOffline(session)
  }

  /** Must be called when a client's session stays on this node without a connection. Compacts the session and registers it for expiry. */
  wentOffline(session: Session): void {
    session.compact()
    this.#expiry.watch(session)
    if (session.rights.isStampUnsaved || session.standing === 'deleted') this.unsettled.add(session)
  }

  /** Cancels a pending CONNACK, because of a takeover, a later CONNECT or the end of the session. */
  cancelConnect(clientId: ClientId): void {
    const session = this.#abortConnect(clientId)
    if (session !== undefined) this.markOffline(session)
  }

  /** Call in a stop, after closing the connections. The commit that a CONNECT waits for may come only as the store closes. */
  cancelConnects(): void {
    for (const clientId of this.#pending.clientIds) this.cancelConnect(clientId)
  }

  /** Aborts a CONNECT that waits for its CONNACK, and restores the delayed will that it had cancelled. Returns its session. */
  #abortConnect(clientId: ClientId): Session | undefined {
    const cancelled = this.#pending.cancel(clientId)
    if (cancelled === undefined) return undefined
    const { request, session, previousWill } = cancelled
    const isWillPublished = request.will !== undefined && this.#wills.stateOf(session) !== 'armed'
    if (previousWill !== undefined && !isWillPublished) this.#wills.arm(session, previousWill)
    return session
  }

  /** Marks the session offline. Its expiry and will delay count from now, unless it already has a disconnect time. */
  markOffline(session: Session): void {
    session.disconnectedAtMs ??= this.#services.timeline.now()
    session.saveRecord()
    this.#wills.report(session, 'offline')
    this.wentOffline(session)
  }

  /** Closes the session's connection with 0x8E Session taken over, because a later CONNECT replaces it. */
  replaceClient(session: Session): void {
    this.#dropClient(session, 'taken over by a later CONNECT with the same client id')
  }

  /** Closes the session's connection with 0x8E Session taken over, or aborts its pending CONNECT, for a migration to another node. */
  stopServing(session: Session): void {
    this.cancelConnect(session.clientId)
    this.#dropClient(session, 'the session was taken over on another node')
    session.disconnectedAtMs ??= this.#services.timeline.now()
  }

  surrender(clientId: ClientId, hasConsented = false, isFrozen = false): void {
    const session = this.get(clientId)
    if (session === undefined || this.#services.queues?.disown(clientId) === true) return
    this.#abortConnect(clientId)
    if (!hasConsented && session.departure === undefined) {
      const mayBeUnpublished = session.isClaimed || this.#wills.mayBeOnlyHere(session)
      this.#wills.report(session, mayBeUnpublished ? 'lost' : 'cancelled')
    }
    this.stopServing(session)
    if (isFrozen && session.departure?.isHandedOver !== true) this.#wills.report(session, 'ended')
    this.end(session, 'anew')
  }

  /**
   * Removes the session from routing and the journal, and publishes its will. Ownership is not released. A client event is
   * recorded, except for a queue partition or without `why`, which is omitted for a session that was migrating away.
   * For `mayReturn`, see `InterestListener.removed`.
   */
  end(session: Session, why?: SessionEnded['why'], mayReturn = why === 'connection'): void {
    const orphaned = session.orphanedMessages()
    if (this.#byId.delete(session.clientId)) this.#count(session, -1)
    session.withdraw(mayReturn)
    this.#wills.report(session, session.departure === undefined ? 'ended' : 'cancelled')
    this.#delete(session, orphaned, DISCARD_REASONS[why ?? 'anew'])
    if (why !== undefined && session.isClient)
      this.#services.events?.record({ kind: 'session-ended', clientId: session.clientId, why })
  }

  /** A session whose will is unsettled stays in the journal as an expired one, so that a restart or failover publishes the will. */
  #delete(session: Session, orphaned: SessionOrphans, reason: DiscardReason): void {
    const { clientId, isJournaled, will } = session
    if (!isJournaled || will === undefined) return this.#orphans.add(session, orphaned, reason)
    session.expiryIntervalSeconds = 0
    session.departure = undefined
    session.saveRecord()
    this.#wills.whenSettled(clientId, () => {
      // A session that has migrated here meanwhile has replaced the rows.
      if (!this.has(clientId)) this.#orphans.add(session, orphaned, reason)
    })
  }

  /**
   * Ends a session that is `OVERDUE_MS` past its expiry, as happens when `endExpired` lags, unless the session is migrating away.
   * Ownership is not released.
   */
  endIfOverdue(clientId: ClientId): void {
    const session = this.get(clientId)
    if (session?.disconnectedAtMs === undefined || session.departure !== undefined) return
    const offlineMs = this.#services.timeline.now() - session.disconnectedAtMs
    // 0xFFFFFFFF, which means "never", needs no special case: it is 136 years.
    if (offlineMs < session.expiryIntervalSeconds * 1000 + OVERDUE_MS) return
    this.#services.stats.sessionsExpired++
    this.end(session, 'expired')
  }

  /** Like `end`, and also releases this node's ownership. */
  endOwned(session: Session, why: SessionEnded['why']): void {
    this.end(session, why)
    this.release(session.clientId, session.token)
  }

  /** Writes a claimed session's current will and expiry to the coordination store, where a claim may have stored different ones. */
  storeWillAndExpiry(clientId: ClientId): void {
    const session = this.get(clientId)
    if (session?.isClaimed !== true) return
    const { token, expiryIntervalSeconds } = session
    this.#wills.store(session)
    this.#services.ownership.setExpiry(clientId, token, expiryIntervalSeconds)
  }

  /** Releases the ownership of an ended session. That deletes its stored will, and lets any node serve the client at once. */
  release(clientId: ClientId, token: FencingToken): void {
    this.#wills.whenSettled(clientId, () => this.#services.ownership.release(clientId, token))
  }

  renew(clientId: ClientId, token: FencingToken): void {
    const session = this.get(clientId)
    if (session !== undefined && !session.isClaimed) session.token = token
  }

  expiryOf(clientId: ClientId): number | undefined {
    return this.get(clientId)?.expiryIntervalSeconds
  }

  judgeUser(clientId: ClientId, check: UserCheck): UserVerdict | undefined {
    const session = this.get(clientId)
    return session && judgeUser(session, check, this.#services.access.policy)
  }

  userOf(clientId: ClientId): string | undefined {
    const username = this.get(clientId)?.rights.username
    return username === undefined ? undefined : this.#services.access.policy.userTag?.(username)
  }

  willOf(clientId: ClientId): StoredWill | undefined {
    const session = this.get(clientId) ?? this.#wills.unsettledSession(clientId)
    return session && this.#wills.storedOf(session)
  }

  willTaken(clientId: ClientId, isConfirmed: boolean): void {
    const session = this.get(clientId) ?? this.#wills.unsettledSession(clientId)
    if (session?.will === undefined) return
    this.#wills.report(session, isConfirmed ? 'published-elsewhere' : 'lost')
    session.client?.connection.closeWithoutWill?.(
      'its will was published while this node was considered dead',
    )
  }

  get publisherOrder(): PublisherOrder {
    return this.#services.forwarder.order
  }

  whenWillSettled(clientId: ClientId, action: () => void): void {
    this.#wills.expedite(clientId, action)
  }

  /** A live view: a session that is claimed or begins to migrate before the iteration reaches it is skipped. */
  *unclaimed(): Iterable<Session> {
    for (const session of this.values()) if (isUnclaimed(session)) yield session
  }

  isUnclaimed(clientId: ClientId): boolean {
    const session = this.get(clientId)
    return session !== undefined && isUnclaimed(session)
  }

  leaving(): readonly LeavingSession[] {
    const leaving: LeavingSession[] = []
    for (const { clientId, token, departure } of this.#byId.values()) {
      if (departure !== undefined) leaving.push({ clientId, token, departure })
    }
    return leaving
  }

  #dropClient(session: Session, detail: string): void {
    const { client } = session
    session.detach()
    if (client === undefined) return
    session.disconnectedAtMs = this.#services.timeline.now()
    client.takeOver(detail)
  }
}

function isUnclaimed({ isClaimed, departure }: Session): boolean {
  return !isClaimed && departure === undefined
}

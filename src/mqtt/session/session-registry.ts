/**
 * All connections and sessions of the node, and the operations on all of them: restore, suspend, expire and disconnect.
 *
 * Components are constructed in dependency order. `HeldSessions` ends sessions, `SessionEstablisher` handles CONNECT,
 * and `SessionDepartures`, `SessionArrivals` and `SessionTails` handle migration.
 */
import type { ClientId, FencingToken } from '../../../core/ids.ts'
import type { BanCandidate } from '../../../core/ports/operator/bans.ts'
import type { NewSubscription, SubscriptionOutcome } from '../../../core/ports/operator/client-control.ts'
import type { ByteStream } from '../../../core/ports/byte-stream.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { SessionRecord, StoredSession, WillRecord } from '../../../core/ports/storage/session-journal.ts'
import type { SessionPorts } from '../../../core/ports/session-ownership.ts'
import type { ConnectClaims } from '../connection/connect-request.ts'
import { ClientConnection, type ClientServices } from '../connection/client-connection.ts'
import { ConnectionWatch } from '../connection/connection-watch.ts'
import { PendingEstablishments } from '../connection/pending-establishments.ts'
import type { ConnectionServices, SessionsForConnections } from '../connection/connection-services.ts'
import { PublishThrottle } from '../connection/publish-throttle.ts'
import type { ClientLimits } from '../mqtt-options.ts'
import { reason } from '../reason-codes.ts'
import { SessionEstablisher } from '../connection/session-establisher.ts'
import { OrphanedMessages } from './orphaned-messages.ts'
import { ArrivalWaits } from '../migration/arrival-waits.ts'
import { SessionArrivals } from '../migration/session-arrivals.ts'
import { SessionDepartures } from '../migration/session-departures.ts'
import { SessionTails } from '../migration/session-tails.ts'
import { AbandonedSessions } from './abandoned/abandoned-sessions.ts'
import { CommitWaiters } from './commit-waiters.ts'
import { DeferredVerification } from './deferred-verification.ts'
import { HeldSessions } from './held-sessions.ts'
import { makeSession } from '../queue-port.ts'
import type { Session } from './session.ts'
import { SharedMemberMonitor } from './shared-member-monitor.ts'
import { Wills } from '../wills/wills.ts'
import { Reauthorization } from './reauthorization.ts'
import { subscribeForOperator } from '../subscribing/operator-subscribe.ts'

const SWEEP_INTERVAL_MS = 1000

export class SessionRegistry implements SessionPorts, SessionsForConnections {
  readonly held: HeldSessions
  readonly abandoned: AbandonedSessions
  /** Orphaned shared-subscription messages of ended sessions. */
  readonly orphans: OrphanedMessages
  readonly arrivals: SessionArrivals
  /** Establishes sessions, from CONNECT to CONNACK. */
  readonly establisher: SessionEstablisher
  /** Migration tails from previous owners. */
  readonly tails: SessionTails
  /** Sessions migrating to other nodes. */
  readonly departures: SessionDepartures
  readonly verification: DeferredVerification
  readonly wills: Wills
  readonly commits: CommitWaiters
  readonly #services: ClientServices
  readonly detachedInputs: SessionsForConnections['detachedInputs'] = new Map()
  readonly #connections = new Set<ClientConnection>()
  readonly #claims: ConnectClaims = new Map()
  readonly #waits: ArrivalWaits
  readonly #sweepTimer: Timer
  readonly #watch: ConnectionWatch
  readonly #sharedMembers: SharedMemberMonitor
  readonly #reauthorization: Reauthorization
  /** While true, network clients are refused. MQTT 5 clients are redirected if `serverReference` is set. */
  isDraining = false
  /** True if the drain also applies to in-process clients and publishers, which cannot move to another node. */
  drainsInProcess = false
  /** True if the drain leaves offline sessions and queue partitions on this node. */
  drainKeepsSessions = false
  connectionCountMax = 0
  #isStopped = false
  #areConnectsDelayed = false

  constructor(shared: Omit<ConnectionServices, 'sessions'>) {
    const services = { ...shared, sessions: this }
    this.#services = services
    const claims = this.#claims
    const pending = new PendingEstablishments(shared.journal)
    const commits = (this.commits = new CommitWaiters(shared.journal, shared.clock))
    const wills = (this.wills = new Wills(shared, claims))
    const orphans = (this.orphans = new OrphanedMessages(shared))
    const held = (this.held = new HeldSessions(shared, wills, orphans, pending))
    const verification = (this.verification = new DeferredVerification(shared, held))
    const waits = (this.#waits = new ArrivalWaits(shared, commits))
    const components = { claims, pending, commits, wills, orphans, held, verification, waits }
    const arrivals = (this.arrivals = new SessionArrivals(services, components))
    this.departures = new SessionDepartures(services, { ...components, arrivals })
    const mayEndEarly = (): boolean =>
      held.mayExpire && verification.isComplete && !this.departures.isVerifying && !this.isDraining
    const abandoned = (this.abandoned = new AbandonedSessions(shared, held, mayEndEarly))
    this.establisher = new SessionEstablisher(services, { ...components, arrivals, abandoned })
    this.tails = new SessionTails(services, { ...components, arrivals, establisher: this.establisher })
    this.#watch = new ConnectionWatch(shared, this.#connections, SWEEP_INTERVAL_MS)
    this.#reauthorization = new Reauthorization(shared, {
      ...components,
      connections: this.#connections,
      redistributeDenied: session => this.#redistributeDenied(session),
    })
    const mayMove = (): boolean => held.mayExpire && !this.departures.isVerifying
    this.#sharedMembers = new SharedMemberMonitor(shared, held, orphans, mayMove)
    this.#sweepTimer = shared.clock.repeat(SWEEP_INTERVAL_MS, () => this.#sweep())
    shared.journal.onCommitted(() => {
      shared.scheduler.onCommitted()
      this.establisher.onCommitted()
    })
  }

  get connectionCount(): number {
    return this.#connections.size
  }

  get sessionCount(): number {
    return this.held.size
  }

  /** Number of client sessions without a connection. Takes time in proportion to the connections. */
  countOffline(): number {
    let count = this.sessionCount - this.held.queueCount
    for (const connection of this.#connections) if (connection.isAttached) count--
    return count
  }

  /** True if the node may gain sessions, because claims are in progress or sessions are staged, or has wills to publish. */
  get expectsSessions(): boolean {
    return this.#claims.size > 0 || this.arrivals.hasStaged || this.wills.hasUnsettled
  }

  /** True if the node holds no session state and expects none. */
  get isEmpty(): boolean {
    return this.sessionCount === 0 && !this.expectsSessions && this.orphans.count === 0
  }

  /**
   * True if every session has been handed over to another node, none is expected, and no orphaned messages remain. Departed sessions may
   * still forward messages.
   */
  get haveMigrated(): boolean {
    if (this.expectsSessions || this.orphans.count > 0 || this.held.cold.size > 0) return false
    return Array.from(this.held.loaded.values()).every(({ departure }) => departure?.isHandedOver === true)
  }

  /** Live view of all open connections, established or not. */
  get connections(): ReadonlySet<ClientConnection> {
    return this.#connections
  }

  /** False until the node has joined and synchronized with its peers. */
  get isServing(): boolean {
    return this.held.isServing
  }

  get takesConnects(): boolean {
    return this.isServing && !this.#areConnectsDelayed
  }

  /** Makes CONNECTs wait for `ready` as well as for `serve`. */
  async delayConnects(ready: Promise<void>): Promise<void> {
    this.#areConnectsDelayed = true
    await ready
    this.#areConnectsDelayed = false
    this.#services.scheduler.wake()
  }

  /** Starts processing waiting and future CONNECTs, unless `delayConnects` holds them. */
  serve(): void {
    this.held.serve()
    for (const session of this.held.loaded.values()) this.#redistributeDenied(session)
    this.orphans.serve()
    void this.verification.verifyAll()
    this.#services.scheduler.wake()
  }

  /**
   * Accepts a network or in-process connection, or closes it if the node is stopping or a connection limit is reached. `listener` names the
   * entry of `mqtt.listeners` that received it, if any.
   */
  accept(stream: ByteStream, listener?: string): void {
    const { options, stats, ended, connectLimits } = this.#services
    const refuse = (cause: 'leaving' | 'connections-max' | 'quota', detail: string): void => {
      ended.note(cause, { listener, remote: stream.remote, detail })
      stats.connectsRefused++
      stream.destroy()
    }
    const { size } = this.#connections
    if (this.#isStopped || size >= options.connectionsMax)
      return refuse(this.#isStopped ? 'leaving' : 'connections-max', `${size} connections are open`)
    if (!connectLimits.open(stream))
      return refuse('quota', 'its address has reached limits.addressConnectionsMax')
    stats.connectionsAccepted++
    this.#connections.add(new ClientConnection(stream, this.#services, listener))
    this.connectionCountMax = Math.max(this.connectionCountMax, this.#connections.size)
  }

  /** Restores a stored session, still unclaimed. Called before the node serves clients. */
  restore(stored: StoredSession): void {
    if (stored.orphanSet !== undefined) {
      this.orphans.restore(stored.orphanSet, stored.session)
      return
    }
    if (stored.staged !== undefined) {
      this.arrivals.restore(stored, stored.staged)
      return
    }
    if (this.verification.mayDefer(stored.session) && this.held.putCold(stored)) return
    const session = makeSession(stored.session.clientId, stored.session.token, false, this.#services)
    session.restore(stored)
    this.held.put(session)
    this.arrivals.restored(session, stored)
    this.held.restored(session)
  }

  /** Restores a clean session of an earlier incarnation as an expired one, so that its will is published like any other in the journal. */
  restoreCleanWill(session: SessionRecord, will: WillRecord): void {
    const { journal } = this.#services
    if (this.held.has(session.clientId)) return
    journal.putSession(session)
    journal.putWill(session.clientId, will)
    this.restore({ session, will, subscriptions: [], queue: [], received: [], known: [] })
  }

  /** Returns the stored sessions that this incarnation has not claimed, except those whose verification is deferred. */
  unclaimed(): readonly Session[] {
    return [...this.held.loaded.values()].filter(session => !session.isClaimed && !session.mayBeStale)
  }

  /** Discards sessions that have ended or that another node now owns. Departing sessions are kept, as their tail is still to be sent. */
  discard(clientIds: readonly ClientId[]): void {
    for (const clientId of clientIds) {
      if (this.held.get(clientId)?.departure === undefined) this.held.surrender(clientId)
    }
  }

  /**
   * Resolves a staged session after a restart: activates it under `token`, or discards it if `token` is undefined, which means that the
   * ownership record does not show a migration to this node.
   */
  async settleStaged(clientId: ClientId, token: FencingToken | undefined): Promise<void> {
    if (token === undefined) this.arrivals.discard(clientId)
    else await this.arrivals.activateRestored(clientId, token)
  }

  onConnectionClosed(connection: ClientConnection, detail: string, withWill: boolean): void {
    const { stats, logger, timeline, connectLimits } = this.#services
    this.#connections.delete(connection)
    connectLimits.closed(connection)
    stats.connectionsClosed++
    const { session } = connection
    if (session === undefined) {
      if (connection.clientId !== undefined) this.establisher.onAborted(connection.clientId)
      logger.debug('connection closed before CONNECT was answered', () => ({
        event: 'client.closed-before-connack',
        remote: connection.stream.remote,
        detail,
      }))
      return
    }
    const { clientId } = session
    logger.debug('client disconnected', () => ({
      event: 'client.disconnected',
      clientId,
      remote: connection.stream.remote,
      detail,
    }))
    if (connection.hasPublishedQos0) this.#services.forwarder.order.publisherLeft(clientId)
    // If a crash loses the disconnect time, the session expires later. With a will or presence events, others would notice.
    const mayWait = session.isJournaled && session.will === undefined && this.#services.presence === undefined
    const { isAttached } = connection
    if (isAttached) {
      session.detach()
      session.disconnectedAtMs = timeline.now()
      session.lastConnectAtMs = connection.connectAtMs
    }
    this.wills.report(session, withWill ? 'offline' : 'cancelled')
    if (!isAttached) return
    if (session.expiryIntervalSeconds === 0) return this.held.endOwned(session, 'connection')
    if (mayWait) this.#services.journal.putDisconnectTime(session.record())
    else session.saveRecord()
    this.held.wentOffline(session)
  }

  /**
   * Applies reloaded users and ACLs to deliveries, publishes and wills, and disconnects the clients that fail `isStillAuthenticated`.
   * Returns the number of clients disconnected.
   */
  reauthorize(): number {
    return this.#reauthorization.all()
  }

  /** Skipped while stored sessions may be stale, because another node may deliver the same messages. */
  #redistributeDenied(session: Session): void {
    if (this.isServing && !this.departures.isVerifying) this.orphans.takeDenied(session)
  }

  /** Applies reloaded limits, also to connected clients. A paused client is resumed by the timer of its previous throttle. */
  setLimits(limits: ClientLimits): void {
    this.#services.connectLimits.set(limits, this.#connections)
    for (const connection of this.#connections)
      if (connection.state === 'connected') connection.throttle = PublishThrottle.of(connection)
  }

  /** Disconnects the matching clients on an operator's request. */
  disconnectMatching(isUnwanted: (client: BanCandidate) => boolean): void {
    for (const connection of [...this.#connections].filter(isUnwanted))
      connection.disconnect(reason.administrativeAction, 'an operator has disconnected the client')
  }

  /** See `subscribeForOperator`. */
  subscribe(session: Session, wanted: NewSubscription): Promise<SubscriptionOutcome> {
    const connection =
      session.client && [...this.#connections].find(one => one.session === session && one.isAttached)
    return subscribeForOperator(this.#services, session, connection, wanted)
  }

  /** Changes the session's expiry interval, as an MQTT 5 DISCONNECT may. */
  changeExpiry(session: Session, seconds: number): void {
    const { clientId, token, expiryIntervalSeconds } = session
    session.expiryIntervalSeconds = Math.min(seconds, this.#services.options.expiryIntervalMax)
    if (session.expiryIntervalSeconds === expiryIntervalSeconds) return
    if (session.expiryIntervalSeconds > 0) session.saveRecord()
    this.#services.ownership.setExpiry(clientId, token, session.expiryIntervalSeconds)
  }

  /** If a suspension lasts `suspendHoldMs`, closes the connections whose input is paused. When the suspension ends, resumes delivery. */
  setSuspended(isSuspended: boolean): void {
    this.#watch.setSuspended(isSuspended)
    this.wills.setSuspended(isSuspended)
    if (isSuspended) return
    for (const session of this.held.loaded.values()) {
      session.queueDeliveries?.sendWaiting()
      session.pump()
    }
    this.orphans.wake()
    this.#services.scheduler.wake()
  }

  /** Disconnects all clients without their pending output, and refuses new connections. `stop` must still follow. */
  abortConnections(detail: string): void {
    this.#isStopped = true
    for (const connection of [...this.#connections]) {
      connection.discardOutput() // including the wills of the connections closed so far
      connection.disconnect(reason.serverShuttingDown, detail)
    }
  }

  /** Disconnects all clients. Persistent sessions stay in the journal. */
  stop(): void {
    this.#isStopped = true
    this.#sweepTimer.cancel()
    this.held.stop()
    this.verification.stop()
    this.#watch.stop()
    this.#sharedMembers.stop()
    this.#reauthorization.stop()
    for (const connection of [...this.#connections]) {
      connection.disconnect(reason.serverShuttingDown, 'the node is stopping')
    }
    this.held.cancelConnects()
    this.wills.stop()
    this.#waits.stop(this.held.loaded.values())
    this.orphans.stop()
  }

  #sweep(): void {
    this.wills.noteServing()
    this.#watch.check()
    this.#reauthorization.poll()
    this.#services.ingress.checkForPause()
    this.#services.ended.summarize()
    if (!this.held.mayExpire) return
    this.orphans.wake()
    this.held.endExpired()
    this.abandoned.check()
    this.#reauthorization.sweep()
  }
}

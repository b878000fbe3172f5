/**
 * The wills of this node's sessions (PROTOCOL 11). Callers report events; only this class saves, publishes or clears a will.
 *
 * A will is *unsettled* from the time it is due until its publication is confirmed. Invariant: meanwhile it stays stored, and its client id
 * is neither served, released nor handed over (`whenSettled`). It therefore survives this node, and precedes the client's later messages.
 */
import { timeOfWallMs, wallMsOf } from '../../../core/hybrid-clock.ts'
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import { oncePerTurn } from '../../../core/once-per-turn.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { StoredWill } from '../../../core/ports/session-ownership.ts'
import type { WillRecord } from '../../../core/ports/storage/session-journal.ts'
import type { EndBounds } from '../../../core/retained/late-will.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { SessionRights } from '../session/session-rights.ts'
import type { Session } from '../session/session.ts'
import { willRecord, type Will } from './will.ts'
import { WillPublisher, type PublisherServices } from './will-publisher.ts'
import { nextState, type WillEvent, type WillState } from './will-states.ts'

type WillServices = PublisherServices &
  Pick<MqttServices, 'ownership' | 'journal' | 'willStorage' | 'admission' | 'room'>

interface Unsettled {
  readonly sessions: Set<Session>
  readonly cleanups: (() => void)[]
  /** They follow the cleanups, which could otherwise release or delete the client's next session. */
  readonly clients: (() => void)[]
}

/** A gap in this node's service. The node reads the connections that ended meanwhile only afterwards. */
interface Pause {
  /** The latest time at which the pause can have begun. */
  readonly began: EndBounds
  /** By `Clock.now`. */
  readonly endedMs: number
  readonly connectedSince: WeakSet<Session>
}

/**
 * Limits `#paced` while the node is busy or clients are returning. The messages of connected clients would otherwise wait behind the wills.
 */
const OVERLOAD_PACED_MAX = 16
/** The interval at which `noteServing` is called. */
const TICK_MS = 1000
/** A node can have served for this long after the last heartbeat that its replica host received. */
const HEARTBEAT_GAP_MS = 1500
/** Time within which a retained message reaches every member. */
const PROPAGATION_MS = 2500
/** Time within which a replica is normally promoted. */
const FAILOVER_MS = 15_000

export class Wills {
  readonly publisher: WillPublisher
  readonly #services: WillServices
  readonly #claims: Pick<ReadonlySet<ClientId>, 'has'>
  // Armed and suspended wills are in none of these, so that they take no additional memory.
  readonly #delayed = new Map<Session, Timer>()
  /** In the order of publication. */
  readonly #due = new Map<Session, EndBounds | undefined>()
  readonly #unconfirmed = new Set<Session>()
  readonly #unsettled = new Map<ClientId, Unsettled>()
  #phase: 'starting' | 'serving' | 'stopping' = 'starting'
  #isSuspended = false
  readonly #publishSoon: () => void
  /** When this node last served clients. A connection that it finds closed after a restart or suspension counts as lost at that time. */
  #lastServed: EndBounds & { readonly needsClusterTime?: boolean } = { earliest: 0, latest: 0 }
  /** The unconfirmed wills that waited for their turn. */
  readonly #paced = new Set<Session>()
  /** When the previous incarnation ended. */
  #previousEnd = this.#lastServed
  /** `Clock.now` at `#lastServed`. */
  #lastServedMs = Infinity
  /** When a returning client last waited for its will, by `Clock.now`. */
  #expeditedAtMs = -Infinity
  /** Set for one tick after a pause. */
  #pause: Pause | undefined

  /** `claims` lists the clients with a claim in progress. The claim then writes the will in the coordination store. */
  constructor(services: WillServices, claims: Pick<ReadonlySet<ClientId>, 'has'>) {
    this.#services = services
    this.#publishSoon = oncePerTurn(services.clock, () => this.#publishDue())
    this.#claims = claims
    this.publisher = new WillPublisher(services)
  }

  get hasUnsettled(): boolean {
    return this.#unsettled.size > 0
  }

  isUnsettled(clientId: ClientId): boolean {
    return this.#unsettled.has(clientId)
  }

  /** Returns the session whose will is unsettled. It may have ended. */
  unsettledSession(clientId: ClientId): Session | undefined {
    return this.#unsettled.get(clientId)?.sessions.values().next().value
  }

  stateOf(session: Session): WillState {
    if (session.will === undefined) return 'none'
    if (this.#unconfirmed.has(session)) return 'unconfirmed'
    if (this.#due.has(session)) return 'due'
    if (this.#delayed.has(session)) return 'delayed'
    return session.disconnectedAtMs === undefined ? 'armed' : 'suspended'
  }

  /** Sets the will of a new connection, which cancels a delayed one [MQTT-3.1.3-9]. The client id must have no unsettled will. */
  arm(session: Session, will: Will | undefined): void {
    if (will === undefined && session.will === undefined) return
    const hadLogin = session.will?.login !== undefined
    this.#leaveState(session)
    this.#save(session, will && this.#withLeftOut(session, will))
    // The record has the will's login. It also replaces that of an earlier will.
    if (will?.login !== undefined || hadLogin) session.saveRecord()
    this.store(session)
    this.noteServing()
    this.#pause?.connectedSince.add(session)
  }

  report(session: Session, event: WillEvent): void {
    if (session.will === undefined) return
    const { will, clientId } = session
    const state = this.stateOf(session)
    const leftMs = dueAtMs(session, will) - this.#services.timeline.now()
    const next = nextState(state, event, leftMs <= 0)
    if (next === state) return
    const ended = this.#due.get(session)
    this.#leaveState(session)
    if (next === 'delayed') {
      const onElapsed = (): void => this.report(session, this.#claims.has(clientId) ? 'claiming' : 'ended')
      this.#delayed.set(session, this.#services.clock.schedule(leftMs, onElapsed))
      this.store(session)
    } else if (next === 'due') {
      // After a crash the will must stay due and keep its time, because the next incarnation knows only when this one ended.
      const isDated = event === 'lost' && this.#lastServed.needsClusterTime !== true
      const lostAtMs = will.lostAtMs ?? (isDated ? wallMsOf(this.#lastServed.earliest) : undefined)
      const wasDelayed = will.delaySeconds > 0
      if (leftMs > 0 || isDated) this.#save(session, { ...will, delaySeconds: 0, wasDelayed, lostAtMs })
      this.#enqueue(session, event)
    } else if (next === 'unconfirmed') {
      this.#unconfirmed.add(session)
      void this.publisher.publish(will, session.rights, ended).then(() => this.report(session, 'confirmed'))
    } else if (next === 'none') {
      this.#save(session, undefined)
      this.store(session)
      this.#settle(session)
    }
  }

  /** Runs `action` as soon as the client id has no unsettled will, which may be at once. Actions run in the order of the calls. */
  whenSettled(clientId: ClientId, action: () => void): void {
    const unsettled = this.#unsettled.get(clientId)
    if (unsettled === undefined) action()
    else unsettled.cleanups.push(action)
  }

  /** Like `whenSettled`, for a client that is waiting. Its will is published ahead of the others, even while this node is starting. */
  expedite(clientId: ClientId, action: () => void): void {
    const unsettled = this.#unsettled.get(clientId)
    if (unsettled === undefined) return action()
    unsettled.clients.push(action)
    this.#expeditedAtMs = this.#services.clock.now()
    if (this.#mayAct) for (const session of unsettled.sessions) this.report(session, 'sent')
  }

  /** False if the journal and its replica protect the will of a session with this expiry interval (PROTOCOL 11.1). */
  needsStore(expiryIntervalSeconds: number): boolean {
    return expiryIntervalSeconds === 0 || !this.#services.willStorage.isJournalSufficient()
  }

  /** Returns the will as the coordination store keeps it. */
  recordOf(will: Will, rights: SessionRights): WillRecord {
    const known = rights.record()
    const anonymous = known.grant === undefined ? { username: '' } : undefined
    const identity = will.login === undefined ? known : { ...anonymous, ...known, login: will.login }
    const isKnown = (identity.grant ?? identity).username !== undefined
    return isKnown ? { ...willRecord(will), identity } : willRecord(will)
  }

  /** Returns the session's will if it belongs in the coordination store. */
  storedOf(session: Session): StoredWill | undefined {
    const { will, rights, disconnectedAtMs, expiryIntervalSeconds } = session
    if (will === undefined || !this.needsStore(expiryIntervalSeconds)) return undefined
    const isCounting = disconnectedAtMs !== undefined && will.delaySeconds > 0
    return {
      will: this.recordOf(will, rights),
      dueAtMs: isCounting ? this.#services.timeline.wallAt(dueAtMs(session, will)) : undefined,
    }
  }

  /** Updates the will in the coordination store, in the background. That of an ended session is deleted with its ownership record. */
  store(session: Session): void {
    const { clientId, token, isEnded } = session
    if (isEnded || this.#claims.has(clientId)) return
    const stored = this.storedOf(session)
    void this.#services.ownership.setWill(clientId, token, stored?.will, stored?.dueAtMs)
    const will = session.will && this.#withLeftOut(session, session.will)
    if (will !== session.will) this.#save(session, will)
  }

  /** True if other nodes may have been unable to publish the will of a session that they took from an earlier incarnation. */
  mayBeOnlyHere({ will }: Session): boolean {
    return will?.isLeftOut === true || this.#services.willStorage.mayBeOnlyHere()
  }

  /** Call when the journal is loaded, with the time of its newest retained message; 0 if it has none, as on a replica. */
  restored(retainedAtMs: number): void {
    const { timeline } = this.#services
    const propagatedAtMs = timeline.now() - PROPAGATION_MS
    // A node saves its timeline even while it is cut off, so the newest retained message is the better evidence.
    const aliveAtMs = (): number => (retainedAtMs > 0 ? retainedAtMs + 1 : timeline.stoppedAtWallMs)
    // The bounds are calculated when a will is published, because the node learns the cluster time only after joining.
    this.#lastServed = this.#previousEnd = {
      needsClusterTime: retainedAtMs === 0,
      get earliest() {
        return timeOfWallMs(aliveAtMs())
      },
      get latest() {
        return timeOfWallMs(Math.max(aliveAtMs() + HEARTBEAT_GAP_MS, timeline.wallAt(propagatedAtMs)))
      },
    }
  }

  serve(): void {
    this.#phase = 'serving'
    this.noteServing()
    this.#publishDue()
  }

  /** Call every second. */
  noteServing(): void {
    if (!this.#isServing) return
    const { clock } = this.#services
    const nowMs = clock.now()
    if (nowMs - this.#lastServedMs > 2 * TICK_MS) {
      const missedTick = this.#lastServed.latest + timeOfWallMs(TICK_MS)
      const began = { earliest: missedTick, latest: missedTick }
      this.#pause = { began, endedMs: nowMs, connectedSince: new WeakSet() }
    } else if (this.#pause !== undefined && nowMs - this.#pause.endedMs > TICK_MS) this.#pause = undefined
    const time = timeOfWallMs(clock.wallNow() + 1)
    this.#lastServed = { earliest: time, latest: time }
    this.#lastServedMs = nowMs
    this.#schedulePublishing()
  }

  /** A suspended node publishes no wills: their clients may be connected to other nodes by now. */
  setSuspended(isSuspended: boolean): void {
    this.#isSuspended = isSuspended
    this.#schedulePublishing()
  }

  /** Publishes all due wills. Delayed ones stay stored, for the next incarnation or the leader. */
  stop(): void {
    for (const session of this.#delayed.keys()) this.#leaveState(session)
    if (this.#isServing) for (const session of this.#due.keys()) this.report(session, 'sent')
    this.#phase = 'stopping'
  }

  /** Resolves when the published wills are confirmed, or after `timeoutMs`. Returns undefined if there is nothing to wait for. */
  whenAllConfirmed(timeoutMs: number): Promise<void> | undefined {
    let count = this.#unconfirmed.size
    if (count === 0 || !this.#mayAct) return undefined
    return new Promise(resolve => {
      const timer = this.#services.clock.schedule(timeoutMs, resolve)
      for (const { clientId } of this.#unconfirmed)
        this.whenSettled(clientId, () => {
          if (--count > 0) return
          timer.cancel()
          resolve()
        })
    })
  }

  get #mayAct(): boolean {
    return !this.#isSuspended && this.#services.ownership.mayAcknowledge()
  }

  get #isServing(): boolean {
    return this.#phase === 'serving' && this.#mayAct
  }

  #leaveState(session: Session): void {
    this.#delayed.get(session)?.cancel()
    this.#delayed.delete(session)
    this.#due.delete(session)
    this.#paced.delete(session)
    this.#unconfirmed.delete(session)
  }

  #withLeftOut({ clientId }: Session, will: Will): Will {
    const isNew = will.isLeftOut !== true && this.#services.ownership.isWillLeftOut(clientId)
    return isNew ? { ...will, isLeftOut: true } : will
  }

  #save(session: Session, will: Will | undefined): void {
    const { journal, willStorage, room } = this.#services
    session.will = will
    if (!session.isJournaled) {
      if (will === undefined) willStorage.cleanWills?.delete(session.clientId)
      else if (!room.isFull) willStorage.cleanWills?.put(session.record(), willRecord(will))
    } else if (!session.isEnded) {
      if (will === undefined) journal.deleteWill(session.clientId)
      else journal.putWill(session.clientId, willRecord(will))
    }
  }

  #enqueue(session: Session, event: WillEvent): void {
    const unsettled = this.#unsettled.getOrInsert(session.clientId, {
      sessions: new Set(),
      cleanups: [],
      clients: [],
    })
    unsettled.sessions.add(session)
    const ended = this.#endBoundsOf(session, event)
    this.#due.set(session, ended)
    if (ended === undefined) this.report(session, 'sent')
    else this.#schedulePublishing()
  }

  /** Returns the time that a will which becomes due now belongs to, or undefined if it can be published at once. */
  #endBoundsOf(session: Session, event: WillEvent): EndBounds | undefined {
    const lostAt = session.will?.lostAtMs && timeOfWallMs(session.will.lostAtMs)
    if (lostAt !== undefined) return { earliest: lostAt, latest: lostAt }
    if (event === 'lost') return startOf(this.#lastServed) // the client may have connected elsewhere at any time since
    if (!this.#isServing) return this.#lastServed
    const { hybridClock, incarnation } = this.#services.retained
    if ((session.will?.publication.id?.incarnation ?? incarnation) !== incarnation)
      return { earliest: this.#earliestEndOf(session), latest: hybridClock.next() }
    this.noteServing() // after a pause, sockets may be read before timers run
    if (this.#pause?.connectedSince.has(session) === false) return this.#pause.began
    const inFlightMax =
      this.#services.admission?.isBusy === true ? OVERLOAD_PACED_MAX : limits.willsInFlightMax
    if (this.#due.size === 0 && this.#unconfirmed.size < inFlightMax) return undefined
    const now = hybridClock.next()
    return { earliest: now, latest: now }
  }

  /** For a delayed will whose connection was on another incarnation. After a failure, its disconnect time is that of the recovery. */
  #earliestEndOf({ isClaimed, disconnectedAtMs = 0 }: Session): number {
    return isClaimed
      ? timeOfWallMs(this.#services.timeline.wallAt(disconnectedAtMs) - FAILOVER_MS)
      : this.#previousEnd.earliest
  }

  #settle(session: Session): void {
    const unsettled = this.#unsettled.get(session.clientId)
    if (unsettled?.sessions.delete(session) !== true) return
    this.#schedulePublishing()
    if (unsettled.sessions.size > 0) return
    this.#unsettled.delete(session.clientId)
    for (const cleanup of unsettled.cleanups) cleanup()
    // One CONNECT can make the will of the one before it due.
    for (const action of unsettled.clients) this.expedite(session.clientId, action)
  }

  #schedulePublishing(): void {
    if (this.#due.size > 0) this.#publishSoon()
  }

  #publishDue(): void {
    if (!this.#isServing) return
    const { admission, clock } = this.#services
    const areClientsWaiting = admission?.isBusy === true || clock.now() - this.#expeditedAtMs < TICK_MS
    const pacedMax = areClientsWaiting ? OVERLOAD_PACED_MAX : Infinity
    for (const session of this.#due.keys()) {
      if (this.#unconfirmed.size >= limits.willsInFlightMax || this.#paced.size >= pacedMax) return
      this.report(session, 'sent')
      this.#paced.add(session)
    }
  }
}

/** Narrows the bounds to their start. It reads them late, because they may depend on the cluster time (see `Wills.restored`). */
function startOf(bounds: EndBounds): EndBounds {
  return {
    get earliest() {
      return bounds.earliest
    },
    get latest() {
      return bounds.earliest
    },
  }
}

/** A will is due after its delay, or when the session expires if that is sooner [MQTT-3.1.2-8]. */
function dueAtMs({ disconnectedAtMs = Infinity, expiryIntervalSeconds }: Session, will: Will): number {
  const delayMs = Math.min(will.delaySeconds, expiryIntervalSeconds) * 1000
  return delayMs === 0 ? 0 : disconnectedAtMs + delayMs
}

/**
 * Compares stored sessions with their ownership records while the node already serves, so that a start does not wait for one read of the
 * coordination store per session (PROTOCOL 7.2).
 *
 * Until then a session has `mayBeStale` set. It is routed and queues messages, which are discarded with it if it was superseded. Invariant:
 * such a session is neither claimed here nor handed over under another token than its own.
 */
import { pause } from '../../../core/backoff.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { SessionRecord } from '../../../core/ports/storage/session-journal.ts'
import type { ConnectionServices } from '../connection/connection-services.ts'
import type { HeldSessions } from './held-sessions.ts'
import type { Session } from './session.ts'

export interface VerificationPorts {
  /** Returns the sessions that were superseded, or undefined if the coordination store cannot tell now. */
  findSuperseded(sessions: readonly Session[]): Promise<readonly ClientId[] | undefined>
  /** See `LoadShedding.backgroundTurn`. */
  backgroundTurn(): Promise<void> | undefined
}

type VerificationServices = Pick<ConnectionServices, 'clock' | 'timeline' | 'presence' | 'logger' | 'options'>

/** Sessions per step of the background pass. The first step is not deferred, so a small node starts fully verified. */
const SESSIONS_PER_STEP = 1000
const STEP_PAUSE_MS = 250
/** A session that expires sooner is not deferred, because its expiry would be reported even if it is stale. */
const LIFETIME_MS_MIN = 600_000

interface Batch {
  readonly sessions: Session[]
  readonly isVerified: Promise<boolean>
}

export class DeferredVerification {
  readonly #services: VerificationServices
  readonly #held: HeldSessions
  readonly #stepSize: number
  /** Each session is in at most one batch at a time, so that an old result cannot overwrite a newer one. */
  readonly #batches = new Map<Session, Batch>()
  #gathering: Batch | undefined
  #deferred: ClientId[] = []
  #ports: VerificationPorts | undefined
  /** Read once, since reading the clock for every stored session delays the start. */
  #restoredAtMs: number | undefined
  #isStopped = false

  constructor(services: VerificationServices, held: HeldSessions) {
    this.#services = services
    this.#held = held
    this.#stepSize = services.options.verificationStep ?? SESSIONS_PER_STEP
  }

  /** True once no session is cold or awaits its verification. */
  get isComplete(): boolean {
    return this.#deferred.length === 0
  }

  /** True if the verification of the next restored session can wait, provided that it has nothing but subscriptions. */
  mayDefer(record: SessionRecord): boolean {
    return this.#held.size >= this.#stepSize && this.#staysUnreported(record)
  }

  /** Sets `mayBeStale` on the restored sessions whose verification can wait. The caller verifies all others. */
  defer(ports: VerificationPorts): void {
    const loaded = [...this.#held.loaded.values()]
    const candidates = loaded.filter(session => this.#isHarmless(session))
    for (const session of candidates.slice(this.#stepSize)) session.mayBeStale = true
    const unverified = loaded.filter(({ mayBeStale }) => mayBeStale).map(({ clientId }) => clientId)
    this.#deferred = unverified.concat(this.#held.cold.clientIds())
    this.#ports = ports
  }

  /** Verifies a session with `mayBeStale` now, and discards it if it was superseded. Resolves with false if that is still unknown. */
  verify(session: Session): Promise<boolean> {
    let batch = this.#batches.get(session)
    if (batch === undefined) {
      batch = this.#gathering ??= this.#beginBatch()
      batch.sessions.push(session)
      this.#batches.set(session, batch)
    }
    return batch.isVerified
  }

  /** Loads and verifies all deferred sessions in the background, and keeps retrying while the coordination store is unavailable. */
  async verifyAll(): Promise<void> {
    const { clock, logger } = this.#services
    const sessions = this.#deferred.length
    while (this.#deferred.length > 0) {
      await pause(clock, STEP_PAUSE_MS)
      await this.#ports?.backgroundTurn()
      if (this.#isStopped) return
      const step = this.#deferred
        .slice(-this.#stepSize)
        .flatMap(clientId => this.#held.get(clientId) ?? [])
        .filter(({ mayBeStale }) => mayBeStale)
      const results = await Promise.all(new Set(step.map(session => this.verify(session))))
      if (!results.includes(false)) this.#deferred.splice(-this.#stepSize)
    }
    if (sessions > 0)
      logger.info('verified the ownership of all stored sessions', { event: 'session.verified', sessions })
  }

  stop(): void {
    this.#isStopped = true
  }

  /** True if the session, were it stale, would publish and redistribute nothing while it waits for its verification. */
  #isHarmless(session: Session): boolean {
    if (!session.isPassive || session.will !== undefined || !this.#staysUnreported(session)) return false
    const { shared, onDisk } = session.orphanedMessages()
    return shared.length === 0 && (onDisk?.spans.length ?? 0) === 0
  }

  /** True if neither a crash nor an early expiry has to be reported for the session. */
  #staysUnreported(
    session: Pick<SessionRecord, 'clientId' | 'disconnectedAtMs' | 'expiryIntervalSeconds'>,
  ): boolean {
    const { timeline, presence } = this.#services
    const nowMs = (this.#restoredAtMs ??= timeline.now())
    const { clientId, disconnectedAtMs = nowMs, expiryIntervalSeconds } = session
    if (presence?.hasCrashReport(clientId) === true) return false
    return disconnectedAtMs + expiryIntervalSeconds * 1000 > nowMs + LIFETIME_MS_MIN
  }

  #isUndecided(session: Session): boolean {
    return session.mayBeStale && this.#held.get(session.clientId) === session
  }

  #beginBatch(): Batch {
    const sessions: Session[] = []
    const endOfTurn = new Promise<void>(resolve => this.#services.clock.defer(resolve))
    return { sessions, isVerified: endOfTurn.then(() => this.#verifyBatch(sessions)) }
  }

  async #verifyBatch(sessions: readonly Session[]): Promise<boolean> {
    this.#gathering = undefined
    const found = await this.#ports?.findSuperseded(sessions)
    for (const session of sessions) this.#batches.delete(session)
    if (found === undefined || this.#isStopped) return false
    const superseded = new Set(found)
    for (const session of sessions) {
      // A session that began to migrate during the read has a newer record without being stale.
      if (this.#isUndecided(session) && superseded.has(session.clientId))
        this.#held.surrender(session.clientId)
      session.mayBeStale = false
    }
    return true
  }
}

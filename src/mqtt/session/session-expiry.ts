/**
 * Finds the offline sessions whose expiry interval has passed.
 *
 * All sessions are scanned once a minute for those that expire before the next scan; only these are checked every second.
 * Both passes run in slices.
 */
import { runSlice } from '../../../core/collections/run-slice.ts'
import { NEVER_EXPIRES } from '../../../core/limits.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { Session } from './session.ts'

const SCAN_INTERVAL_MS = 60_000
/** Checking a session is one step. A slice of checks takes under 1 ms. */
const STEPS_PER_SLICE = 5000
/** A slice therefore ends at most 100 sessions, which takes about 10 ms. */
const STEPS_PER_EXPIRY = 50
const SLICE_PAUSE_MS = 10
/**
 * Extra time before a session that is migrating away expires here: its client may be connected to a new owner that is partitioned from this
 * node. The session is removed sooner if its ownership record shows that it has ended there.
 */
const LEAVING_MS = 60 * 60_000

interface ExpiringSessions {
  readonly loaded: ReadonlyMap<ClientId, Session>
  /** Returns at least the sessions that expire before this time. */
  candidates(beforeMs: number): Iterator<Session, undefined>
  mayExpire(): boolean
  expire(session: Session): void
}

export class SessionExpiry {
  readonly #services: Pick<MqttServices, 'clock' | 'timeline'>
  readonly #sessions: ExpiringSessions
  /** Sessions that expire before `#nextScanMs`, unless they have changed since. */
  readonly #due = new Set<Session>()
  #nextScanMs = -Infinity
  #pass: Iterator<Session, undefined> | undefined
  #isPaused = false

  constructor(services: Pick<MqttServices, 'clock' | 'timeline'>, sessions: ExpiringSessions) {
    this.#services = services
    this.#sessions = sessions
  }

  /** Must be called when a session's expiry time moves earlier, as it does when its client disconnects. */
  watch(session: Session): void {
    if (expiresAtMs(session) < this.#nextScanMs) this.#due.add(session)
  }

  /** Checks the sessions that are due, and starts a scan once a minute. Call every second. */
  check(): void {
    if (this.#isPaused || !this.#sessions.mayExpire()) return
    const nowMs = this.#services.timeline.now()
    if (this.#pass === undefined && nowMs >= this.#nextScanMs) {
      this.#nextScanMs = nowMs + SCAN_INTERVAL_MS
      this.#due.clear()
      this.#pass = this.#sessions.candidates(this.#nextScanMs)
    }
    this.#pass ??= this.#due.values()
    if (runSlice(this.#pass, STEPS_PER_SLICE, session => this.#checkSession(session, nowMs))) {
      this.#pass = undefined
      return
    }
    this.#isPaused = true
    this.#services.clock.schedule(SLICE_PAUSE_MS, () => {
      this.#isPaused = false
      this.check()
    })
  }

  /** Expires the session if it is due. Returns the steps that this took. */
  #checkSession(session: Session, nowMs: number): number {
    const atMs = expiresAtMs(session)
    if (atMs > nowMs && atMs < this.#nextScanMs) this.#due.add(session)
    else this.#due.delete(session)
    if (atMs > nowMs || this.#sessions.loaded.get(session.clientId) !== session) return 1
    this.#sessions.expire(session)
    return STEPS_PER_EXPIRY
  }
}

function expiresAtMs({ expiryIntervalSeconds, disconnectedAtMs, departure }: Session): number {
  if (disconnectedAtMs === undefined || expiryIntervalSeconds === NEVER_EXPIRES) return Infinity
  return disconnectedAtMs + expiryIntervalSeconds * 1000 + (departure === undefined ? 0 : LEAVING_MS)
}

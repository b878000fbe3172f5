/**
 * A lease deadline that is safe against clock anomalies.
 *
 * It expires when either clock says so: the monotonic clock stops while a machine is suspended, and the wall clock may
 * be set back. Invariant: a check that finds the two clocks moved apart caps the remaining wall time at the remaining monotonic time,
 * less the suspend that the OS reports. Setting the wall clock back therefore hides neither that suspend nor a later one.
 */
import type { Clock } from '../../core/ports/clock.ts'
import type { SendTime } from '../../core/ports/lease-standby.ts'

export class Deadline {
  readonly #clock: Clock
  #atMs = -Infinity
  #wallAtMs = -Infinity
  #wallLeadMs = 0
  #sentSuspendedMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Monotonic ms; -Infinity when no deadline is set. */
  get atMs(): number {
    return this.#atMs
  }

  /** Sets the deadline to `forMs` after a request was sent. */
  set({ sentMs, sentWallMs, sentSuspendedMs }: SendTime, forMs: number): void {
    this.#atMs = sentMs + forMs
    this.#wallAtMs = sentWallMs + forMs
    this.#wallLeadMs = sentWallMs - sentMs
    this.#sentSuspendedMs = sentSuspendedMs ?? this.#sentSuspendedMs
  }

  clear(): void {
    this.#atMs = -Infinity
    this.#wallAtMs = -Infinity
  }

  /** True until the deadline passes. Must be cheap: it is called before every acknowledgement. */
  isAhead(): boolean {
    const nowMs = this.#clock.now()
    const wallMs = this.#clock.wallNow()
    if (Math.abs(wallMs - nowMs - this.#wallLeadMs) > WALL_JITTER_MS) {
      this.#wallLeadMs = wallMs - nowMs
      const sleptMs = Math.max(0, this.#clock.suspendedMs() - this.#sentSuspendedMs)
      this.#wallAtMs = Math.min(this.#wallAtMs, this.#atMs - sleptMs + this.#wallLeadMs)
    }
    return nowMs < this.#atMs && wallMs < this.#wallAtMs
  }
}

/** Noise in the wall clock's lead over the monotonic clock. It must not trigger `Clock.suspendedMs`, which is a system call. */
const WALL_JITTER_MS = 2

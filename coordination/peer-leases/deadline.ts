/**
 * A lease deadline that is safe against clock anomalies.
 *
 * It expires when either clock says so: the monotonic clock stops while a machine is suspended, and the wall clock may
 * be set back. Invariant: each check caps the remaining wall time at the remaining monotonic time (plus `WALL_GRAIN_MS`), so
 * setting the wall clock back cannot hide a suspension that begins after the next check.
 */
import type { Clock } from '../../core/ports/clock.ts'

export class Deadline {
  readonly #clock: Clock
  #atMs = -Infinity
  #wallAtMs = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Monotonic ms; -Infinity when no deadline is set. */
  get atMs(): number {
    return this.#atMs
  }

  /** Sets the deadline to `forMs` after the given monotonic and wall clock readings. */
  set(sinceMs: number, sinceWallMs: number, forMs: number): void {
    this.#atMs = sinceMs + forMs
    this.#wallAtMs = sinceWallMs + forMs
  }

  clear(): void {
    this.#atMs = -Infinity
    this.#wallAtMs = -Infinity
  }

  /** True until the deadline passes. Must be cheap: it is called before every acknowledgement. */
  isAhead(): boolean {
    const leftMs = this.#atMs - this.#clock.now()
    const wallMs = this.#clock.wallNow()
    if (leftMs <= 0 || wallMs >= this.#wallAtMs) return false
    this.#wallAtMs = Math.min(this.#wallAtMs, wallMs + leftMs + WALL_GRAIN_MS)
    return true
  }
}

/** Resolution of the wall clock. */
const WALL_GRAIN_MS = 1

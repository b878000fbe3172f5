import type { Clock } from '../ports/clock.ts'

const INTERVAL_MS = 60_000

/** Throttles a frequent event to one log line per minute. */
export class ThrottledLog {
  readonly #clock: Clock
  readonly #write: (detail: string, count: number) => void
  #count = 0
  #nextAtMs = -Infinity

  /** `write` receives the latest detail and the number of occurrences since the previous line. */
  constructor(clock: Clock, write: (detail: string, count: number) => void) {
    this.#clock = clock
    this.#write = write
  }

  note(detail: string): void {
    this.#count++
    const nowMs = this.#clock.now()
    if (nowMs < this.#nextAtMs) return
    this.#nextAtMs = nowMs + INTERVAL_MS
    const count = this.#count
    this.#count = 0
    this.#write(detail, count)
  }
}

import type { Clock, Timer } from '../ports/clock.ts'

const INTERVAL_MS = 60_000

/** Throttles a frequent event to one log line per minute. The occurrences that it holds back are reported when that minute ends. */
export class ThrottledLog {
  readonly #clock: Clock
  readonly #write: (detail: string, count: number) => void
  #count = 0
  #detail = ''
  #nextAtMs = -Infinity
  /** Set while occurrences are held back. */
  #timer: Timer | undefined

  /** `write` receives the latest detail and the number of occurrences since the previous line. */
  constructor(clock: Clock, write: (detail: string, count: number) => void) {
    this.#clock = clock
    this.#write = write
  }

  note(detail: string): void {
    this.#count++
    this.#detail = detail
    const waitMs = this.#nextAtMs - this.#clock.now()
    if (waitMs <= 0) this.flush()
    else this.#timer ??= this.#clock.schedule(waitMs, () => this.flush())
  }

  /** Reports the held-back occurrences now, if there are any. */
  flush(): void {
    const count = this.#count
    if (count === 0) return
    this.#count = 0
    this.#timer?.cancel()
    this.#timer = undefined
    this.#nextAtMs = this.#clock.now() + INTERVAL_MS
    this.#write(this.#detail, count)
  }
}

/** The first write after this long does not wait. */
const IDLE_MS = 50
/** Lingering pauses after at most this many useless waits in a row. */
const CREDIT_MAX = 8
/** The pause doubles while waits remain useless. */
const PAUSE_MS_MIN = 250
const PAUSE_MS_MAX = 2000

/**
 * Allows writes to wait only while that saves commits. Clients that send their next message only after an acknowledgement would otherwise
 * be slowed down for nothing.
 */
export class LingerPolicy {
  #lastWriteMs = -Infinity
  #pausedUntilMs = -Infinity
  #credit = 0
  #pauseMs = PAUSE_MS_MIN

  /** Call for each write. */
  mayWait(nowMs: number): boolean {
    const isIdle = nowMs - this.#lastWriteMs >= IDLE_MS
    this.#lastWriteMs = nowMs
    return !isIdle && nowMs >= this.#pausedUntilMs
  }

  /** Counts a wait as useful. Call when a write became unnecessary while it waited. */
  reward(): void {
    this.#pauseMs = PAUSE_MS_MIN
    this.#credit = Math.min(CREDIT_MAX, this.#credit + 2)
  }

  /** Call when a wait has ended. It was useful if writes were still arriving after its first third. */
  waited(sinceMs: number, nowMs: number): void {
    if (this.#lastWriteMs - sinceMs >= (nowMs - sinceMs) / 3) this.reward()
    else if (this.#credit > 1) this.#credit--
    else {
      this.#pausedUntilMs = nowMs + this.#pauseMs
      this.#pauseMs = Math.min(PAUSE_MS_MAX, 2 * this.#pauseMs)
    }
  }
}

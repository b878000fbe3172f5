/** Adapts the number of messages in flight to a destination's timeouts and rate limits. For a sink, that number is the batch size. */

const LIMIT_MAX = 4096
/** The limit grows freely while a response is expected within this share of the timeout. */
const TIMEOUT_SHARE = 0.7
/** Most rate limits refill within this time, so a batch that is throttled for longer is probably too large. */
const REFILL_MS = 1000
const REFILL_MS_MAX = 60_000

export class SendLimit {
  readonly #timeoutMs: number
  /** The timeout in effect: the sender's, or a shorter one of the destination. */
  #deadlineMs: number
  /** The response time of the last accepted batch. */
  #responseMs = 0
  #limit = LIMIT_MAX
  /**
   * The next increase. It doubles each time, so the limit stays near its last reduction for a while, but recovers from an outage quickly.
   */
  #step = 1
  #throttledSinceMs: number | undefined
  /** How long the last two periods of throttling lasted. The shorter one counts, because the other may have been an outage. */
  #periodsMs: [number, number] = [0, 0]

  constructor(timeoutMs: number) {
    this.#timeoutMs = this.#deadlineMs = timeoutMs
  }

  get value(): number {
    return Math.floor(this.#limit)
  }

  /** A timeout that is much shorter than the configured one, but long enough for the destination when it last worked. */
  get shortTimeoutMs(): number {
    return Math.ceil(Math.min(this.#timeoutMs, Math.max(this.#timeoutMs / 20, 4 * this.#responseMs)))
  }

  /** `load` is the number of messages that were in flight with the batch, including its own. */
  accepted(load: number, elapsedMs: number, nowMs: number): void {
    if (this.#throttledSinceMs !== undefined)
      this.#periodsMs = [this.#periodsMs[1], nowMs - this.#throttledSinceMs]
    this.#throttledSinceMs = undefined
    this.#responseMs = elapsedMs
    if (load < this.value) return
    // The response time may not depend on the load at all, so the limit keeps growing slowly beyond the estimate.
    const estimate = (load * TIMEOUT_SHARE * this.#deadlineMs) / elapsedMs
    const slowly = this.#limit + Math.max(this.#limit / 256, 1 / 8)
    this.#limit = Math.min(LIMIT_MAX, Math.max(slowly, Math.min(this.#limit + this.#step, estimate)))
    this.#step = Math.min(LIMIT_MAX, 2 * this.#step)
  }

  /** Reduces the limit steeply, because each further attempt would take another timeout and may be processed twice. */
  timedOut(load: number, elapsedMs: number): void {
    this.#deadlineMs =
      load > 1 && elapsedMs > REFILL_MS ? Math.min(elapsedMs, this.#timeoutMs) : this.#timeoutMs
    this.reduceTo(load / 8)
  }

  /** Records a failure that may be caused by a rate limit. Returns the time since the first such failure after the last acceptance. */
  throttledForMs(nowMs: number): number {
    return nowMs - (this.#throttledSinceMs ??= nowMs)
  }

  /** False while a rate limit may still refill. Shrinking batches before then would starve a destination that limits requests. */
  isTooLong(throttledMs: number): boolean {
    return throttledMs > Math.max(REFILL_MS, Math.min(2 * Math.min(...this.#periodsMs), REFILL_MS_MAX))
  }

  reduceTo(limit: number): void {
    this.#limit = Math.max(1, Math.min(this.#limit, limit))
    this.#step = Math.max(1, this.#limit / 32)
  }
}

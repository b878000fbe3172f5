import type { Clock } from './ports/clock.ts'

/** How far `spend` may overdraw the bucket, as a multiple of the burst size. */
const DEFICIT_BURSTS_MAX = 10

/** A token bucket: `perSecond` is the average rate and `burst` the capacity. */
export class RateLimit {
  readonly #clock: Clock
  readonly #perSecond: number
  readonly #burst: number
  #tokens: number
  #asOfMs: number

  constructor(clock: Clock, perSecond: number, burst: number) {
    this.#clock = clock
    this.#perSecond = perSecond
    this.#burst = burst
    this.#tokens = burst
    this.#asOfMs = clock.now()
  }

  get isFull(): boolean {
    this.#refill()
    return this.#tokens >= this.#burst
  }

  /** Takes `amount` tokens. Returns false, taking none, if too few are available. */
  take(amount: number): boolean {
    this.#refill()
    if (amount > this.#tokens) return false
    this.#tokens -= amount
    return true
  }

  /** Takes `amount` tokens, overdrawing up to `DEFICIT_BURSTS_MAX` bursts. Returns the ms until the deficit is repaid, or 0 if none. */
  spend(amount: number): number {
    this.#refill()
    this.#tokens = Math.max(this.#tokens - amount, -DEFICIT_BURSTS_MAX * this.#burst)
    return this.#tokens >= 0 ? 0 : (-this.#tokens / this.#perSecond) * 1000
  }

  #refill(): void {
    const nowMs = this.#clock.now()
    this.#tokens = Math.min(this.#burst, this.#tokens + ((nowMs - this.#asOfMs) / 1000) * this.#perSecond)
    this.#asOfMs = nowMs
  }
}

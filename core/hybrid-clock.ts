import type { Clock } from './ports/clock.ts'

/** Logical steps per millisecond. Leaves 42 bits of a safe integer for the milliseconds, enough until 2109. */
const STEPS_PER_MS = 2048

/** A remote timestamp further ahead of the local wall clock than this is rejected; a cluster link may defer its message instead. */
export const STAMP_AHEAD_MS_MAX = 500

/** A followed clock is assumed to run this fast, which is slower than any real one, so that nodes cannot push each other ahead. */
const FOLLOWED_STEPS_PER_MS = STEPS_PER_MS - 1

/**
 * Hybrid logical clock (Kulkarni et al., 2014): wall clock ms × 2048, or the last timestamp plus one if that is higher.
 * A new timestamp is therefore higher than those already merged, even if they came from a faster clock. Timestamps too
 * far in the future are rejected; otherwise one wrong clock would push every later timestamp ahead.
 *
 * If the local clock was ahead and is corrected, timestamps stay ahead, and peers reject them, until `settle` is
 * called. A clock wrongly set back looks the same locally, so `settle` is called only when a peer's clock agrees.
 */
export class HybridClock {
  /** `Clock.now` when `settle` last rewound the clock. */
  rewoundAtMs = -Infinity
  readonly #clock: Pick<Clock, 'now' | 'wallNow'>
  #last = 0
  /** `Clock.now` when `#last` was last raised. */
  #lastAtMs = 0
  /** The wall clock minus `Clock.now`. It supplies the fraction of a millisecond that the wall clock lacks. */
  #wallOffsetMs = 0
  /** The leading clock passed to `follow`, extrapolated back to a `Clock.now` of 0. */
  #followedOrigin = -Infinity

  constructor(clock: Pick<Clock, 'now' | 'wallNow'>) {
    this.#clock = clock
  }

  /** Returns a timestamp later than every one issued or merged, unless `settle` has rewound the clock since. */
  next(): number {
    const wallMs = Math.floor(this.#clock.wallNow())
    const nowMs = this.#clock.now()
    const preciseMs = Math.min(Math.max(nowMs + this.#wallOffsetMs, wallMs), wallMs + 1 - 1 / STEPS_PER_MS)
    this.#wallOffsetMs = preciseMs - nowMs
    const followed = this.#followedOrigin + nowMs * FOLLOWED_STEPS_PER_MS
    this.#last = Math.floor(Math.max(this.#last + 1, preciseMs * STEPS_PER_MS, followed))
    this.#lastAtMs = nowMs
    return this.#last
  }

  /**
   * Keeps up with a peer's clock from this reading on, unless it is too far ahead. New timestamps are then also later than those that
   * the peer has issued since but not sent yet, to within the time that the reading spent in transit.
   */
  follow(time: number): void {
    if (this.isAhead(time)) return
    this.#followedOrigin = Math.max(this.#followedOrigin, time - this.#clock.now() * FOLLOWED_STEPS_PER_MS)
  }

  /** Merges a remote timestamp. Returns false, ignoring it, if it is too far ahead. */
  observe(time: number): boolean {
    if (this.isAhead(time)) return false
    this.restore(time)
    return true
  }

  /** Merges a timestamp stored by this node, however far ahead it is. */
  restore(time: number): void {
    if (time <= this.#last) return
    this.#last = time
    this.#lastAtMs = this.#clock.now()
  }

  /** Returns the time since a timestamp was issued, by this clock. */
  ageMs(time: number): number {
    return (this.next() - time) / STEPS_PER_MS
  }

  /** True if peers whose clocks agree with this node's would reject the timestamp. */
  isAhead(time: number): boolean {
    return time > (this.#clock.wallNow() + STAMP_AHEAD_MS_MAX) * STEPS_PER_MS
  }

  /**
   * Call when the local wall clock is confirmed correct. If the last timestamp is too far ahead (`isAhead`), rewinds it
   * and returns the amount, in timestamp units; otherwise returns 0.
   */
  settle(): number {
    if (this.isAhead(this.#followedOrigin + this.#clock.now() * FOLLOWED_STEPS_PER_MS))
      this.#followedOrigin = -Infinity
    if (!this.isAhead(this.#last)) return 0
    const sinceMs = this.#clock.now() - this.#lastAtMs
    const excess = this.#last - Math.floor(this.#clock.wallNow() - sinceMs) * STEPS_PER_MS
    this.#last -= excess
    this.rewoundAtMs = this.#clock.now()
    return excess
  }
}

/** Returns the wall clock ms of a hybrid timestamp. */
export function wallMsOf(time: number): number {
  return Math.floor(time / STEPS_PER_MS)
}

/** Returns the first hybrid timestamp of a wall clock millisecond. */
export function timeOfWallMs(wallMs: number): number {
  return Math.floor(wallMs) * STEPS_PER_MS
}

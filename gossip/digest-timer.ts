import type { Clock, Timer } from '../core/ports/clock.ts'

/** Consecutive digests to a peer that is up to date, after which the interval is lengthened. */
const DIGESTS_BEFORE_IDLE = 3
const IDLE_INTERVAL_FACTOR = 15
/** The peers' digests are staggered over this many slots per interval, to avoid bursts. */
const SLOTS = 8

/** Schedules the periodic digests to one peer, less often while that peer is up to date and nothing changes. */
export class DigestTimer {
  readonly #clock: Clock
  readonly #intervalMs: number
  /** The delay after `start` or an idle period. */
  readonly #firstDelayMs: number
  readonly #send: () => boolean
  #timer: Timer | undefined
  #upToDateDigests = 0

  /** `send` sends a digest and returns true if the peer has confirmed everything in it. `peerNumber` selects the slot. */
  constructor(clock: Clock, intervalMs: number, peerNumber: number, send: () => boolean) {
    this.#clock = clock
    this.#intervalMs = intervalMs
    this.#firstDelayMs = intervalMs * (1 - (peerNumber % SLOTS) / SLOTS)
    this.#send = send
  }

  start(): void {
    this.#upToDateDigests = 0
    this.#schedule(this.#firstDelayMs)
  }

  /** Returns to the normal interval, unless stopped. */
  wake(): void {
    if (this.#timer !== undefined && this.#isIdle) this.start()
    else this.#upToDateDigests = 0
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  get #isIdle(): boolean {
    return this.#upToDateDigests >= DIGESTS_BEFORE_IDLE
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel()
    this.#timer = this.#clock.schedule(delayMs, () => {
      this.#upToDateDigests = this.#send() ? this.#upToDateDigests + 1 : 0
      if (this.#timer === undefined) return
      this.#schedule(this.#intervalMs * (this.#isIdle ? IDLE_INTERVAL_FACTOR : 1))
    })
  }
}

import { limits } from './limits.ts'
import type { Clock } from './ports/clock.ts'

/** A timer that runs later than this shows that its process was paused. Real timers may be 250 ms late by design. */
export const PAUSE_MS_MIN = 500

/**
 * Finds the periods in which this process did not run, from the gaps between the ticks of a periodic task.
 *
 * A paused process reads no input, and its peers may have been paused with it, so a timeout that blames a peer must leave these periods
 * out. Leases and expiry intervals must not: they end in real time.
 */
export class PauseDetector {
  readonly #clock: Pick<Clock, 'now'>
  readonly #intervalMs: number
  readonly #pauses: { readonly fromMs: number; readonly toMs: number }[] = []
  #tickedMs: number

  /** The owner must call `tick` every `intervalMs` from now on. */
  constructor(clock: Pick<Clock, 'now'>, intervalMs: number) {
    this.#clock = clock
    this.#intervalMs = intervalMs
    this.#tickedMs = clock.now()
  }

  tick(): void {
    const fromMs = this.#tickedMs + this.#intervalMs
    const toMs = (this.#tickedMs = this.#clock.now())
    if (toMs - fromMs <= PAUSE_MS_MIN) return
    if (this.#pauses.push({ fromMs, toMs }) > limits.pausesMax) this.#pauses.shift()
  }

  /** Returns for how long the process was paused during the last `periodMs`. */
  pausedWithin(periodMs: number): number {
    // After a pause, the caller may run before the periodic task does.
    this.tick()
    const sinceMs = this.#tickedMs - periodMs
    let pausedMs = 0
    for (const { fromMs, toMs } of this.#pauses) pausedMs += Math.max(0, toMs - Math.max(fromMs, sinceMs))
    return pausedMs
  }

  /** True if the process has run for `timeoutMs` during the last `waitedMs`. */
  isTimedOut(waitedMs: number, timeoutMs: number): boolean {
    return waitedMs >= timeoutMs && waitedMs - this.pausedWithin(waitedMs) >= timeoutMs
  }
}

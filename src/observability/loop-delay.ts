import { createHistogram } from 'node:perf_hooks'

/** Samples are taken at multiples of this time, when `SystemClock` wakes the process anyway. */
const SAMPLE_INTERVAL_MS = 250

/**
 * Measures the event loop's delay as the lateness of a timer. Node's `monitorEventLoopDelay` cannot share its wake-ups with other timers,
 * and wake-ups are most of an idle node's CPU time.
 */
export class LoopDelay {
  /** In microseconds. */
  readonly #samples = createHistogram({ figures: 2 })
  #timer = this.#schedule()

  /** Returns a percentile (1 to 100) of the delay since the previous call, in ms. */
  take(percentile: number): number {
    const delayMs = this.#samples.percentile(percentile) / 1000
    this.#samples.reset()
    return delayMs
  }

  close(): void {
    clearTimeout(this.#timer)
  }

  #schedule(): NodeJS.Timeout {
    const nowMs = performance.now()
    // Node's timers may fire up to a millisecond early.
    const dueMs = (Math.floor((nowMs + 1) / SAMPLE_INTERVAL_MS) + 1) * SAMPLE_INTERVAL_MS
    const sample = (): void => {
      this.#samples.record(Math.max(1, Math.round((performance.now() - dueMs) * 1000)))
      this.#timer = this.#schedule()
    }
    return setTimeout(sample, Math.ceil(dueMs - nowMs)).unref()
  }
}

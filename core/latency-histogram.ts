import type { HistogramReading } from './ports/operator/node-status.ts'

/** Bucket upper bounds in seconds for coordination store calls and session takeovers, covering a local, a remote and a degraded store. */
export const STORE_CALL_BOUNDS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5]
/** Bucket upper bounds in seconds for the time a peer takes to accept a message. */
export const ACCEPT_BOUNDS = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1]

/** A fixed-size histogram of durations. Recording a value costs a few additions. */
export class LatencyHistogram {
  readonly #bounds: readonly number[]
  readonly #counts: number[]
  #sum = 0

  /** `bounds` are bucket upper bounds in seconds, ascending. */
  constructor(bounds: readonly number[]) {
    this.#bounds = bounds
    this.#counts = new Array<number>(bounds.length + 1).fill(0)
  }

  add(durationMs: number): void {
    const seconds = durationMs / 1000
    let bucket = 0
    while (bucket < this.#bounds.length && seconds > (this.#bounds[bucket] as number)) bucket++
    this.#counts[bucket] = (this.#counts[bucket] as number) + 1
    this.#sum += seconds
  }

  read(): HistogramReading {
    return { counts: [...this.#counts], sum: this.#sum }
  }
}

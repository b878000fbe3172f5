import { build } from 'hdr-histogram-js'

/** Latency percentiles in milliseconds over `count` samples, and a percentile curve for the report's chart. */
export interface LatencySummary {
  count: number
  p50Ms: number
  p99Ms: number
  p999Ms: number
  maxMs: number
  /** Pairs of percentile and milliseconds, ascending. */
  curve: [percentile: number, ms: number][]
}

const curvePercentiles = [0, 10, 25, 50, 75, 90, 95, 99, 99.5, 99.9, 99.95, 99.99, 100]

/** Latencies above one minute are recorded as one minute. */
const latencyUsMax = 60_000_000

/**
 * Records the latency of messages sent within the measured window, in microseconds with three significant digits.
 * Consecutive messages with the same send time, as in a closed-loop batch, share one histogram update, which is far cheaper.
 */
export class LatencyRecorder {
  readonly #histogram = build({
    lowestDiscernibleValue: 1,
    highestTrackableValue: latencyUsMax,
    numberOfSignificantValueDigits: 3,
    bitBucketSize: 32,
    autoResize: false,
  })
  #from = Number.POSITIVE_INFINITY
  #to = Number.POSITIVE_INFINITY
  #receivedAt = 0
  #sentAt = Number.NaN
  #count = 0

  /** Records only messages sent at or after `from` and before `to`, both in `performance.now()` milliseconds. */
  measure(from: number, to: number): void {
    this.#from = from
    this.#to = to
  }

  reset(): void {
    this.#histogram.reset()
  }

  /** Sets the receive time of all messages recorded until `chunkEnd`. */
  chunkStart(now: number): void {
    this.#receivedAt = now
  }

  record(sentAt: number): void {
    if (sentAt !== this.#sentAt) {
      this.#flush()
      this.#sentAt = sentAt
    }
    this.#count++
  }

  chunkEnd(): void {
    this.#flush()
  }

  summary(): LatencySummary {
    const histogram = this.#histogram
    const maxUs = histogram.totalCount === 0 ? 0 : histogram.maxValue
    // A percentile is the upper bound of its bucket, which may exceed the actual maximum.
    const at = (percentile: number) => Math.min(histogram.getValueAtPercentile(percentile), maxUs) / 1000
    return {
      count: histogram.totalCount,
      p50Ms: at(50),
      p99Ms: at(99),
      p999Ms: at(99.9),
      maxMs: maxUs / 1000,
      curve: curvePercentiles.map(percentile => [percentile, at(percentile)]),
    }
  }

  #flush(): void {
    if (this.#count > 0 && this.#sentAt >= this.#from && this.#sentAt < this.#to) {
      const us = Math.round((this.#receivedAt - this.#sentAt) * 1000)
      this.#histogram.recordValueWithCount(Math.min(Math.max(us, 1), latencyUsMax), this.#count)
    }
    this.#count = 0
    this.#sentAt = Number.NaN
  }
}

export const POINTS_MAX = 300
const AVERAGED = ['received', 'sent', 'dropped', 'connections'] as const

/** Rates are per second. */
interface Sample extends Record<(typeof AVERAGED)[number], number> {
  /** 99th percentile of the subscription propagation time; null if no change finished propagating to other nodes. */
  propagationMs: number | null
}

/** A time range with a fixed number of points. A point has the mean of its samples, and their highest propagation time. */
export class StatsRange {
  readonly intervalMs: number
  readonly #samplesPerPoint: number
  /** Oldest first. The last point may still be collecting samples. */
  readonly #points: (Sample & { samples: number })[] = []

  constructor(rangeMs: number, sampleIntervalMs: number) {
    this.intervalMs = rangeMs / POINTS_MAX
    this.#samplesPerPoint = this.intervalMs / sampleIntervalMs
  }

  add(sample: Sample, times: number): void {
    for (let left = Math.min(times, POINTS_MAX * this.#samplesPerPoint); left > 0; left--) {
      const point = this.#points.at(-1)
      if (point === undefined || point.samples === this.#samplesPerPoint) {
        if (this.#points.push({ ...sample, samples: 1 }) > POINTS_MAX) this.#points.shift()
        continue
      }
      point.samples++
      for (const name of AVERAGED) point[name] += (sample[name] - point[name]) / point.samples
      if (sample.propagationMs !== null)
        point.propagationMs = Math.max(point.propagationMs ?? 0, sample.propagationMs)
    }
  }

  series(): { [Name in keyof Sample]: Sample[Name][] } {
    const means = (name: (typeof AVERAGED)[number]) => this.#points.map(point => tenths(point[name]))
    return {
      received: means('received'),
      sent: means('sent'),
      dropped: means('dropped'),
      connections: means('connections'),
      propagationMs: this.#points.map(point => point.propagationMs),
    }
  }
}

export function tenths(value: number): number {
  return Math.round(value * 10) / 10
}

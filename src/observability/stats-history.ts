import type { Metric } from '../../core/ports/operator/node-status.ts'
import { LoopDelay } from './loop-delay.ts'
import { StatsRange, tenths } from './stats-range.ts'

const SAMPLE_INTERVAL_MS = 2000

/** Records recent message rates and connection counts, so that the dashboard's charts have a history when they open. */
export class StatsHistory {
  readonly ranges = {
    '10m': new StatsRange(600_000, SAMPLE_INTERVAL_MS),
    '1h': new StatsRange(3_600_000, SAMPLE_INTERVAL_MS),
    '24h': new StatsRange(86_400_000, SAMPLE_INTERVAL_MS),
  }
  /** The process's resource use during the last interval. A `cpuPercent` of 100 is one full core. */
  process = { cpuPercent: 0, memoryBytes: process.memoryUsage.rss(), eventLoopDelayMs: 0 }
  readonly #metrics: ReadonlyMap<string, readonly Metric[]>
  /** Separate from the histogram of `/metrics`, which every scrape resets. */
  readonly #loopDelay = new LoopDelay()
  readonly #timer = setInterval(() => this.record(performance.now()), SAMPLE_INTERVAL_MS).unref()
  #last: ReturnType<typeof readCounters>
  #lastMs: number

  constructor(metrics: readonly Metric[], nowMs = performance.now()) {
    this.#metrics = Map.groupBy(metrics, ({ name }) => name)
    this.#last = readCounters(this.#metrics)
    this.#lastMs = nowMs
  }

  /** Ends the current interval at the monotonic time `nowMs` and appends its values to the series. */
  record(nowMs: number): void {
    const [last, now] = [this.#last, readCounters(this.#metrics)]
    const elapsedMs = nowMs - this.#lastMs
    this.#last = now
    this.#lastMs = nowMs
    const rate = (name: 'received' | 'sent' | 'dropped') => (1000 * (now[name] - last[name])) / elapsedMs
    const counts = now.propagation.map((count, index) => count - (last.propagation[index] ?? 0))
    const sample = {
      received: rate('received'),
      sent: rate('sent'),
      dropped: rate('dropped'),
      connections: now.connections,
      propagationMs: percentile99(counts, now.boundsMs),
    }
    // Series of different nodes are aligned by index, so a stall must fill every interval that it covered.
    const intervals = Math.max(1, Math.round(elapsedMs / SAMPLE_INTERVAL_MS))
    for (const range of Object.values(this.ranges)) range.add(sample, intervals)
    this.process = {
      cpuPercent: tenths((100 * (now.cpuMs - last.cpuMs)) / elapsedMs),
      memoryBytes: process.memoryUsage.rss(),
      eventLoopDelayMs: tenths(this.#loopDelay.take(100)),
    }
  }

  close(): void {
    clearInterval(this.#timer)
    this.#loopDelay.close()
  }
}

function readCounters(metrics: ReadonlyMap<string, readonly Metric[]>) {
  const total = (name: string): number =>
    (metrics.get(name) ?? []).reduce(
      (sum, metric) => sum + (metric.type === 'histogram' ? 0 : metric.read()),
      0,
    )
  const histogram = metrics.get('gossip_spread_seconds')?.find(metric => metric.type === 'histogram')
  const { user, system } = process.cpuUsage()
  return {
    received: total('mqtt_publishes_received_total'),
    sent: total('mqtt_publishes_sent_total'),
    dropped: total('messages_dropped_total'),
    connections: total('mqtt_connections'),
    propagation: [...(histogram?.read().counts ?? [])],
    boundsMs: histogram?.bounds.map(seconds => seconds * 1000) ?? [],
    cpuMs: (user + system) / 1000,
  }
}

/** Returns the upper bound of the 99th percentile's bucket (the last bound on overflow), or null if there are no samples. */
function percentile99(counts: readonly number[], bounds: readonly number[]): number | null {
  let left = 0.99 * counts.reduce((sum, count) => sum + count, 0)
  if (left === 0) return null
  return bounds[counts.findIndex(count => (left -= count) <= 0)] ?? bounds.at(-1) ?? null
}

import { counter, gauge } from '../../core/metric-builders.ts'
import type { HistogramMetric, Metric } from '../../core/ports/operator/node-status.ts'
import type { NodeStatusSource } from '../schemas/admin/node-status.ts'
import { LoopDelay } from './loop-delay.ts'

const PREFIX = 'grapevine_'

/**
 * Renders one node's metrics in the Prometheus text format; several registries may exist in one process. Node metrics get the
 * prefix `grapevine_`, and process metrics keep their standard names.
 */
export function createMetricsRegistry(source: Pick<NodeStatusSource, 'metrics'>) {
  const loopDelay = new LoopDelay()
  return {
    contentType: 'text/plain; version=0.0.4; charset=utf-8',
    text: () => {
      const own = source.metrics().map(metric => ({ ...metric, name: PREFIX + metric.name }))
      const byName = Map.groupBy([...own, ...processMetrics(loopDelay)], ({ name }) => name)
      return `${Array.from(byName.values(), familyText).join('\n\n')}\n`
    },
    /** Stops measuring the event loop. */
    close: () => loopDelay.close(),
  }
}

/** Renders a metric family: metrics that share a name and differ in labels. */
function familyText(metrics: readonly Metric[]): string {
  const [{ name, help, type }] = metrics as [Metric]
  const lines = metrics.flatMap(metric =>
    metric.type === 'histogram'
      ? histogramLines(metric)
      : [`${name}${labelText(metric.labels)} ${valueText(metric.read())}`],
  )
  return [`# HELP ${name} ${escaped(help)}`, `# TYPE ${name} ${type}`, ...lines].join('\n')
}

/** Renders cumulative buckets, as Prometheus requires. */
function histogramLines(metric: HistogramMetric): string[] {
  const { name, bounds, labels } = metric
  const { counts, sum } = metric.read()
  let count = 0
  const buckets = counts.map((here, index) => {
    count += here
    const le = index < bounds.length ? String(bounds[index]) : '+Inf'
    return `${name}_bucket${labelText({ ...labels, le })} ${count}`
  })
  const own = labelText(labels)
  return [...buckets, `${name}_sum${own} ${valueText(sum)}`, `${name}_count${own} ${count}`]
}

function labelText(labels: Readonly<Record<string, string>> = {}): string {
  const pairs = Object.entries(labels).map(
    ([label, value]) => `${label}="${escaped(value).replaceAll('"', '\\"')}"`,
  )
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`
}

function escaped(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n')
}

function valueText(value: number): string {
  return Number.isFinite(value) || Number.isNaN(value) ? String(value) : value > 0 ? '+Inf' : '-Inf'
}

function processMetrics(loopDelay: LoopDelay): Metric[] {
  return [
    counter('process_cpu_seconds', 'CPU time used by the process, in seconds.', () => {
      const { user, system } = process.cpuUsage()
      return (user + system) / 1e6
    }),
    gauge('process_resident_memory_bytes', 'Resident memory of the process.', () =>
      process.memoryUsage.rss(),
    ),
    gauge('process_start_time_seconds', 'Start time of the process, in seconds since the Unix epoch.', () =>
      Math.round(performance.timeOrigin / 1000),
    ),
    gauge('nodejs_heap_size_used_bytes', 'Heap in use, in bytes.', () => process.memoryUsage().heapUsed),
    gauge(
      'nodejs_heap_size_total_bytes',
      'Total heap size, in bytes.',
      () => process.memoryUsage().heapTotal,
    ),
    gauge(
      'nodejs_external_memory_bytes',
      'Memory outside the heap that is held by JavaScript objects, in bytes.',
      () => process.memoryUsage().external,
    ),
    gauge(
      'nodejs_eventloop_lag_p99_seconds',
      '99th percentile of the event loop’s delay since the last scrape.',
      () => loopDelay.take(99) / 1000,
    ),
  ]
}

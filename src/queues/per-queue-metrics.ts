import { metricBuilders } from '../../core/metric-builders.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { QueueControl, QueueDeclaration, QueueStatus } from '../../core/ports/queues.ts'
import { unconsumedQueues } from '../../core/queues/unconsumed.ts'

const { gauge } = metricBuilders('queue_')

/** Bounds the number of series per process. */
export const LABELLED_QUEUES_MAX = 100

interface LocalQueue {
  readonly declaration: QueueDeclaration
  /** The partitions that are open on this node. */
  readonly partitions: readonly QueueStatus[]
  readonly isUnconsumed: boolean
  readonly oldestMs: number
}

/**
 * Metrics with the label `queue`, for the partitions that are open on this node. Beyond the limit, unconsumed queues take precedence, and
 * then those with the oldest messages. Connectors have their own metrics.
 */
export function perQueueMetrics(
  declared: readonly QueueDeclaration[],
  here: readonly QueueStatus[],
  bytesMaxOf: QueueControl['bytesMaxOf'],
): Metric[] {
  const unconsumed = unconsumedQueues(declared, here)
  const byName = Map.groupBy(here, ({ name }) => name)
  const queues = declared.flatMap((declaration): LocalQueue[] => {
    const partitions = byName.get(declaration.name)
    if (partitions === undefined || declaration.connector !== undefined) return []
    const oldestMs = Math.max(...partitions.map(partition => partition.oldestMs ?? 0))
    return [{ declaration, partitions, oldestMs, isUnconsumed: unconsumed.has(declaration.name) }]
  })
  queues.sort((a, b) => Number(b.isUnconsumed) - Number(a.isUnconsumed) || b.oldestMs - a.oldestMs)
  return [
    ...queues.slice(0, LABELLED_QUEUES_MAX).flatMap(queue => metricsOf(queue, bytesMaxOf(queue.declaration))),
    gauge(
      'series_omitted',
      `Queues on this node that have no series with the label \`queue\`, because only ${LABELLED_QUEUES_MAX} get them.`,
      () => Math.max(0, queues.length - LABELLED_QUEUES_MAX),
    ),
  ]
}

function metricsOf(
  { declaration, partitions, isUnconsumed, oldestMs }: LocalQueue,
  bytesMax: number,
): Metric[] {
  const metric = (name: string, value: number, help: string): Metric =>
    gauge(name, help, () => value, { queue: declaration.name })
  const sum = (field: 'messages' | 'bytes'): number =>
    partitions.reduce((total, partition) => total + partition[field], 0)
  const max = (of: (partition: QueueStatus) => number): number => Math.max(...partitions.map(of))
  const partitionBytesMax = bytesMax / (declaration.partitions ?? 1)
  return [
    metric(
      'backlog_messages',
      sum('messages'),
      'Unacknowledged messages in the queue’s partitions on this node.',
    ),
    metric('backlog_bytes', sum('bytes'), 'Size of the queue’s partitions on this node.'),
    metric(
      'fill_ratio',
      max(({ bytes }) => bytes) / partitionBytesMax,
      'Size of the queue’s fullest partition on this node, relative to its part of maxBytes, or of the queue’s share of the disk. At 1, messages are dropped or refused.',
    ),
    metric('oldest_seconds', oldestMs / 1000, 'Age of the queue’s oldest message on this node.'),
    metric(
      'active_consumers',
      max(({ consumers }) => consumers.filter(({ isReader, isSilent }) => !isReader && !isSilent).length),
      'Responsive consumers of the queue, on any node; excludes stream readers. Aggregate with max, not sum.',
    ),
    metric(
      'unconsumed',
      Number(isUnconsumed),
      '1 while the queue has messages on this node, but no responsive consumer and no stream reader. 0 for a dead-letter queue.',
    ),
  ]
}

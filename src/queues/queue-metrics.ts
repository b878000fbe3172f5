import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { QueueCounters, QueueStatus } from '../../core/ports/queues.ts'
import { metricBuilders } from '../../core/metric-builders.ts'

const { counters, gauge } = metricBuilders('queue_')

/**
 * Durable queue metrics. The gauges cover the partitions that are open on this node; the counters also include those that were open here
 * earlier in this process.
 */
export function queueMetrics(
  here: () => readonly QueueStatus[],
  totals: () => Readonly<QueueCounters>,
): Metric[] {
  const now = (name: string, help: string, of: (status: QueueStatus) => number): Metric =>
    gauge(name, help, () => here().reduce((sum, status) => sum + of(status), 0))
  return [
    now(
      'messages',
      'Unacknowledged messages in the durable queues on this node.',
      ({ messages }) => messages,
    ),
    now(
      'messages_under_way',
      'Durable queue messages delivered to a consumer and not yet acknowledged.',
      ({ inflight }) => inflight,
    ),
    now(
      'messages_parked',
      'Dead letters held back because the dead-letter queue is full or unavailable.',
      ({ parked }) => parked,
    ),
    now(
      'partitions_paused',
      'Ordered queues or partitions that withhold messages until a previous owner has transferred earlier ones.',
      ({ paused }) => Number(paused?.reason === 'migration'),
    ),
    gauge(
      'consumers',
      'Consumers, on any node, of the durable queues on this node; excludes stream readers.',
      () => consumerCount(here()),
    ),
    ...counters(totals, {
      done: ['done', 'Durable queue messages acknowledged by a consumer.'],
      refused: ['refused', 'Negative acknowledgements by consumers, and acknowledgement timeouts.'],
      expired: [
        'expired',
        'Messages of durable queues discarded because of maxAgeMs or their Message Expiry Interval.',
      ],
      deadLetters: ['dead_letters', 'Messages that became dead letters.'],
      dropped: ['dropped', 'Durable queue messages dropped for lack of space.'],
    }),
  ]
}

/** Counts each queue's consumers once, since every partition lists the same ones. */
function consumerCount(here: readonly QueueStatus[]): number {
  const countOf = ({ consumers }: QueueStatus): number => consumers.filter(({ isReader }) => !isReader).length
  const queues = Map.groupBy(here, ({ name }) => name).values()
  return queues.reduce((sum, partitions) => sum + Math.max(...partitions.map(countOf)), 0)
}

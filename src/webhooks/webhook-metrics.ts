import { metricBuilders } from '../../core/metric-builders.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import { webhookOfRejected } from './dead-letter-receiver.ts'
import type { WebhookTarget } from './webhook-target.ts'

const { counter, gauge } = metricBuilders('webhook_')

export function webhookMetrics({ name, stats, backlog, receiver }: WebhookTarget): Metric[] {
  const labels = { webhook: name }
  const gauges = [
    gauge('events_waiting', 'Events queued for the webhook.', () => backlog.count, labels),
    gauge('backlog_bytes', 'Size of the events queued for the webhook.', () => backlog.bytes, labels),
  ]
  if (webhookOfRejected(name) !== undefined) return gauges
  return [
    counter('events_sent', 'Events delivered to the webhook receiver.', () => stats.sent, labels),
    counter('events_dropped', 'Events dropped without being delivered.', () => stats.dropped, labels),
    counter(
      'events_rejected',
      'Events that the receiver rejected, and that became dead letters.',
      () => stats.rejected,
      labels,
    ),
    counter(
      'failures',
      'Webhook requests that failed or were rejected.',
      () => receiver?.failures ?? 0,
      labels,
    ),
    ...gauges,
  ]
}

import type { ConnectorStatus } from '../../core/ports/connectors.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'

export function connectorMetrics(status: ConnectorStatus): Metric[] {
  const { queue, maxBytes, messagesMax, state, inflight, failures, imported, importsDropped } = status
  const labels = { connector: queue.name, partition: queue.partition ?? '0' }
  const metric = (name: string, value: number, help: string): Metric => {
    const type = name.endsWith('_total') ? 'counter' : 'gauge'
    return { name: `connector_${name}`, type, help, labels, read: () => value }
  }
  return [
    metric(
      'up',
      Number(state === 'connected'),
      '1 unless the connector is connecting, or its latest attempt failed.',
    ),
    metric('backlog_messages', queue.messages, 'Messages that the destination has not accepted yet.'),
    ...(messagesMax === undefined
      ? []
      : [
          metric(
            'backlog_messages_max',
            messagesMax,
            'Waiting messages beyond which a delay connector refuses new ones.',
          ),
        ]),
    metric('backlog_bytes', queue.bytes, 'Size of the backlog.'),
    metric(
      'backlog_bytes_max',
      maxBytes,
      'Size limit of the backlog: its maxBytes, or its share of the disk.',
    ),
    metric('oldest_seconds', (queue.oldestMs ?? 0) / 1000, 'Age of the oldest message in the backlog.'),
    metric('inflight_messages', inflight, 'Messages that await the acknowledgement of the destination.'),
    metric('sent_total', queue.done, 'Messages that the destination accepted.'),
    metric('failures_total', failures, 'Failed attempts to connect or to send; each is retried.'),
    metric('rejected_total', queue.refused, 'Messages that the destination rejected permanently.'),
    metric('dropped_total', queue.dropped, 'Messages dropped for lack of space.'),
    metric('expired_total', queue.expired, 'Messages that expired in the backlog.'),
    metric('imported_total', imported, 'Inbound messages that a bridge published in this cluster.'),
    metric('imports_dropped_total', importsDropped, 'Inbound messages that a bridge dropped.'),
  ]
}

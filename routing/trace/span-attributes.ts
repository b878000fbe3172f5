/** The attributes of spans. They follow OpenTelemetry's conventions for messaging, and never contain a payload. */
import { fieldsOfOutcome, type DeliveryOutcome } from '../../core/delivery-outcome.ts'
import type { SpanAttributes, TracedMessage } from '../../core/ports/tracing.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { queuedOriginOf } from '../../core/queued-origin.ts'
import { queueNameOf } from '../../core/queues/queue-names.ts'
import { queueOfPartition } from '../../core/queues/queue-partitions.ts'
import { messageKeyOf } from './trace-selection.ts'

/** Longer topics and client ids are cut, so that every span fits into a frame. */
const NAME_LENGTH_MAX = 256

export const MESSAGE_ID = 'messaging.message.id'

export function messageAttributes({ topic, qos }: TracedMessage): SpanAttributes {
  return { 'messaging.system': 'mqtt', 'messaging.destination.name': cut(topic), 'messaging.mqtt.qos': qos }
}

/** `sent` is the message before the hook and the rules. */
export function publishAttributes(publication: Publication, sent: TracedMessage): SpanAttributes {
  return {
    ...messageAttributes(publication),
    'messaging.client.id': cut(sent.publisher),
    'messaging.message.body.size': publication.payload.length,
    ...(sent.topic !== publication.topic && { 'grapevine.published.topic': cut(sent.topic) }),
  }
}

/** `wasSent` is true for a discarded message that the recipient may have all the same. */
export function deliveryAttributes(
  message: TracedMessage,
  recipient: string,
  result: DeliveryOutcome,
  qos: QoS | undefined,
  wasSent: boolean,
): SpanAttributes {
  const { outcome, reason, detail } = fieldsOfOutcome(result)
  const partition = queueNameOf(recipient)
  const key = messageKeyOf(message)
  const { publisher } = queuedOriginOf(message)
  return {
    ...messageAttributes(message),
    ...(key !== undefined && { [MESSAGE_ID]: key }),
    ...(partition === undefined
      ? { 'grapevine.recipient': cut(recipient) }
      : { 'grapevine.queue': queueOfPartition(partition) }),
    // A stored or forwarded message may lack its publisher.
    ...(publisher !== '' && { 'messaging.client.id': cut(publisher) }),
    'grapevine.outcome': wasSent ? 'unacknowledged' : outcome,
    ...(qos !== undefined && { 'grapevine.qos': qos }),
    ...(reason !== undefined && { 'grapevine.reason': reason, 'grapevine.detail': detail ?? '' }),
  }
}

export function cut(name: string): string {
  return name.slice(0, NAME_LENGTH_MAX)
}

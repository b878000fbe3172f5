/**
 * Handles PUBLISH to `$queue/…`: refusal by a full or unknown queue, and FluxMQ-style acknowledgements. Those go to `$queue/<name>/$ack`,
 * `$nack` or `$reject`, and repeat the message's user properties `message-id` and, in a consumer group, `group-id`.
 */
import type { QueueConnector, QueueDeclarations, MessageRef } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { isQueueFilter, topicAckOf, queueBase, queueOfTopic } from '../../../core/queue-names.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import type { ClientConnection } from '../connection/client-connection.ts'
import { endRefusedExchange } from '../handlers/refused-exchange.ts'
import { reason } from '../reason-codes.ts'
import { packetType } from '../wire/packet-types.ts'
import { encodeUserProperty, userPropertiesNamed } from '../wire/properties.ts'
import { SessionDeliveries } from './session-deliveries.ts'

const MESSAGE_PROPERTY = 'message-id'
const GROUP_PROPERTY = 'group-id'
const MESSAGE_ID = /^([0-9]{1,16})\.(.+)$/
/** The PUBACK reason code that is equivalent to each acknowledgement topic. */
const codes = { ack: reason.success, nack: reason.unspecifiedError, reject: reason.payloadFormatInvalid }

export function messageIdOf({ queueId, position }: MessageRef): string {
  return `${position}.${queueId}`
}

/** Returns the user properties that a consumer needs to acknowledge the message on a topic. */
export function ackProperties(delivery: MessageRef, queue: string): Uint8Array {
  const messageId = encodeUserProperty(MESSAGE_PROPERTY, messageIdOf(delivery))
  const group = queue.slice(queueBase(queue).length + 1)
  return group === '' ? messageId : Buffer.concat([messageId, encodeUserProperty(GROUP_PROPERTY, group)])
}

export function handleTopicAck(
  declarations: QueueDeclarations,
  connector: QueueConnector,
  { session, version }: ClientConnection,
  { topic, properties }: Pick<Publication, 'topic' | 'properties'>,
): number | undefined {
  if (isQueueFilter(topic) && declarations.get(queueOfTopic(topic))?.connector !== undefined)
    return reason.notAuthorized
  const ack = topicAckOf(topic)
  if (ack === undefined) return undefined
  const named = (name: string): string =>
    userPropertiesNamed(name, properties ?? new Uint8Array(), packetType.publish).join(' ')
  const group = named(GROUP_PROPERTY)
  const name = queueOfTopic(topic) + (group === '' ? '' : `@${group}`)
  // Without `ackTopics`, PUBACK settles the message.
  if (declarations.get(name)?.ackTopics !== true)
    return ack === 'ack' || version < 5 ? reason.success : reason.implementationSpecificError
  const messageId = named(MESSAGE_PROPERTY)
  const held = session?.queueDeliveries
  if (held instanceof SessionDeliveries && held.settleByTopic(messageId, codes[ack])) return reason.success
  const [, position, queueId] = MESSAGE_ID.exec(messageId) ?? []
  if (ack !== 'ack' || queueId === undefined) return reason.implementationSpecificError
  connector.finished(name, { queueId, position: Number(position) })
  return reason.success
}

/** Lets a queue refuse the PUBLISH. Not in MQTT 3, which has no reason codes, nor with RETAIN, since the message is retained anyway. */
export function allowRefusal(connection: ClientConnection, topic: string, slot: AcknowledgementSlot): void {
  const { version, services } = connection
  if (version < 5 || services.decoder.retain || !isQueueFilter(topic)) return
  slot.refuse = why => {
    slot.reasonCode = why === 'full' ? reason.quotaExceeded : reason.topicNameInvalid
    services.stats.publishesUnqueued++
    endRefusedExchange(connection, slot)
  }
}

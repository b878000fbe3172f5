/**
 * Handles FluxMQ-style acknowledgements. They are published to `$queue/<name>/$ack`,
 * `$nack` or `$reject`, and repeat the message's user properties `message-id` and, in a consumer group, `group-id`.
 */
import type { MessageRef, QueueDeclaration } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { isDefaultDeadLetters } from '../../../core/queues/dead-letter-queue.ts'
import {
  aclTopicOf,
  isResizeMarkerTopic,
  topicAckOf,
  queueBase,
  queueOfTopic,
} from '../../../core/queues/queue-names.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import { packetType } from '../../mqtt/wire/packet-types.ts'
import { encodeUserProperty, userPropertiesNamed } from '../../mqtt/wire/properties.ts'
import { SessionDeliveries } from './session-deliveries.ts'
import type { PublishOrigin } from '../../mqtt/publish-origin.ts'
import { refusals, type Refusal } from '../../mqtt/publish-refusals.ts'
import type { QueueConnections } from '../consumers/queue-connections.ts'
import type { QueueRecords } from '../queue-records.ts'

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

/**
 * An ACL that allows `$queue/#` was not written for the queues that the broker creates itself, and would expose their sources' messages.
 */
export function isClosedToClients(queue: QueueDeclaration | undefined): boolean {
  return queue?.connector !== undefined || isDefaultDeadLetters(queue)
}

/** Message ids are consecutive, so a former consumer could otherwise remove messages that nobody has received. */
function mayConsume({ session, source }: PublishOrigin, queue: string): boolean {
  return session?.mayRead(aclTopicOf(queue)) ?? (source.kind === 'admin' || source.kind === 'embedded')
}

export function handleTopicAck(
  declarations: QueueRecords,
  connector: QueueConnections,
  origin: PublishOrigin,
  { topic, properties }: Pick<Publication, 'topic' | 'properties'>,
): Refusal | 'handled' | undefined {
  if (isClosedToClients(declarations.get(queueOfTopic(topic)))) return refusals.closedQueue
  if (isResizeMarkerTopic(topic)) return refusals.reservedQueueTopic
  const ack = topicAckOf(topic)
  if (ack === undefined) return undefined
  const named = (name: string): string =>
    userPropertiesNamed(name, properties ?? new Uint8Array(), packetType.publish).join(' ')
  const group = named(GROUP_PROPERTY)
  const name = queueOfTopic(topic) + (group === '' ? '' : `@${group}`)
  // Without `ackTopics`, PUBACK settles the message.
  if (declarations.get(name)?.ackTopics !== true) return ack === 'ack' ? 'handled' : refusals.invalidAck
  const messageId = named(MESSAGE_PROPERTY)
  const held = origin.session?.queueDeliveries
  if (held instanceof SessionDeliveries && held.settleByTopic(messageId, codes[ack])) return 'handled'
  const [, position, queueId] = MESSAGE_ID.exec(messageId) ?? []
  if (ack !== 'ack' || queueId === undefined) return refusals.invalidAck
  if (!mayConsume(origin, name)) return refusals.deniedAck
  connector.finished(name, { queueId, position: Number(position) })
  return 'handled'
}

/** Handles SUBSCRIBE and UNSUBSCRIBE for `$queue/…` and `$stream/…`. `QueuePort` describes the functions. */
import {
  aclTopicOf,
  isStreamFilter,
  isQueueFilter,
  parseQueueFilter,
  withOption,
  withoutOption,
} from '../../../core/queues/queue-names.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import type { RequestedSubscription, SubscribePacket } from '../../mqtt/wire/control-decoder.ts'
import type { Session } from '../../mqtt/session/session.ts'
import { packetType } from '../../mqtt/wire/packet-types.ts'
import { userPropertiesNamed } from '../../mqtt/wire/properties.ts'
import type { QueueRecords } from '../queue-records.ts'

const GROUP_PROPERTY = 'consumer-group'
/** The user property with a reader's start offset. Delivered messages carry it too, so that a reader can resume. */
export const OFFSET_PROPERTY = 'stream-offset'

export function storedForm({ subscriptions, properties }: SubscribePacket): readonly RequestedSubscription[] {
  return subscriptions.map(requested => {
    const { topic } = requested
    if (!isQueueFilter(topic)) return requested
    const name = isStreamFilter(topic) ? OFFSET_PROPERTY : GROUP_PROPERTY
    const values = userPropertiesNamed(name, properties, packetType.subscribe)
    // Several values are joined into an invalid one, so that the subscription is refused.
    return values.length === 0 ? requested : { ...requested, topic: withOption(topic, values.join(' ')) }
  })
}

export function unsubscribe({ subscriptions }: Session, filter: string, kept?: string): boolean {
  if (!isQueueFilter(filter)) return false
  const base = withoutOption(filter)
  for (const [text] of subscriptions)
    if (text !== kept && withoutOption(text) === base) return subscriptions.remove(text)
  return false
}

/** Returns the SUBACK code that refuses a queue filter, if any. QoS 0 is refused: deliveries must be acknowledged. */
export function refusalOf(
  declarations: QueueRecords,
  session: Session,
  version: number,
  { topic, qos, nl }: RequestedSubscription,
): number | undefined {
  const wanted = parseQueueFilter(topic)
  const queue = wanted && declarations.get(wanted.name)
  if (wanted === undefined || queue === undefined) return reason.topicFilterInvalid
  if (queue.connector !== undefined) return reason.notAuthorized
  if (wanted.filter !== undefined && !queue.filters.includes(wanted.filter)) return reason.topicFilterInvalid
  // An MQTT 3.1.1 message cannot carry the id needed to acknowledge it by topic.
  const cannotAcknowledge = queue.ackTopics === true && wanted.sinceMs === undefined && version < 5
  if (qos === 0 || nl || cannotAcknowledge) return reason.implementationSpecificError
  if (!session.mayRead(aclTopicOf(queue.name))) return reason.notAuthorized
  return session.subscriptions.get(topic) !== undefined || session.subscriptions.hasRoomFor(topic)
    ? undefined
    : reason.quotaExceeded
}

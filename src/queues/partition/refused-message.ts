/**
 * Converts between an MQTT 3 message that the broker has failed to process, and its dead letter. The message has no properties of its
 * own, so all those of the dead letter are the broker's.
 */
import { fullName } from '../../../core/directory/tenant-names.ts'
import type { Publication } from '../../../core/publication.ts'
import { defaultDeadLettersOf } from '../../../core/queues/dead-letter-queue.ts'
import { isResizeMarkerTopic, queuePrefix, topicAckOf } from '../../../core/queues/queue-names.ts'
import { isTooLong } from '../../../core/topic.ts'
import { sources, type PublishOrigin } from '../../mqtt/publish-origin.ts'
import type { RefusedPublisher } from '../../mqtt/queue-port.ts'
import { encodeUserProperty } from '../../mqtt/wire/properties.ts'
import { deadLetterOf, lastValue, originOf, positionOf } from './dead-letter.ts'

/** No queue name contains a slash. */
const SOURCE = 'mqtt3/refused'
const TOPIC_PROPERTY = 'dead-letter-topic'
const CLIENT_ID_PROPERTY = 'dead-letter-client-id'
const USERNAME_PROPERTY = 'dead-letter-username'

/** Returns the dead letter for the default dead-letter queue of the publisher's tenant. `nonce` makes its id unique. */
export function refusedLetterOf(
  { tenant, clientId = '', username }: RefusedPublisher,
  message: Publication,
  error: string,
  nonce: string,
): Publication {
  const queue = defaultDeadLettersOf(tenant === undefined ? SOURCE : fullName(tenant, SOURCE))
  const properties = Buffer.concat([
    encodeUserProperty(TOPIC_PROPERTY, message.topic),
    encodeUserProperty(CLIENT_ID_PROPERTY, clientId),
    ...(username === undefined ? [] : [encodeUserProperty(USERNAME_PROPERTY, username)]),
  ])
  const topic = isStorable(queuePrefix(queue) + message.topic) ? message.topic : SOURCE
  const publication = { ...message, topic, properties, id: undefined }
  return deadLetterOf(
    { position: positionOf(nonce), publication },
    { name: SOURCE, id: SOURCE },
    queue,
    'failed',
    error,
  )
}

/** Returns the message of such a dead letter, as it enters the hook and the rules again. Without RETAIN, it replaces no newer value. */
export function refusedMessageOf(
  letter: Publication,
): { readonly message: Publication; readonly origin: PublishOrigin } | undefined {
  const topic = originOf(letter)?.source === SOURCE ? lastValue(letter, TOPIC_PROPERTY) : undefined
  if (topic === undefined) return undefined
  const { payload, qos } = letter
  const publisher = lastValue(letter, CLIENT_ID_PROPERTY) ?? ''
  return {
    message: { topic, payload, qos, retain: false, properties: undefined, expiresAtMs: undefined, publisher },
    origin: { source: sources.refused, clientId: publisher, username: lastValue(letter, USERNAME_PROPERTY) },
  }
}

function isStorable(topic: string): boolean {
  return !isTooLong(topic) && topicAckOf(topic) === undefined && !isResizeMarkerTopic(topic)
}

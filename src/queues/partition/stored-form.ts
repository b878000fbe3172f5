import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import type { MqttServices } from '../../mqtt/mqtt-services.ts'
import { parseConnectorOrigin, type TargetedMessage } from './dead-letter.ts'
import { encodeMetadata } from './message-metadata.ts'
import { newOrigin } from './message-origin.ts'

/** Returns a new message as a partition stores it, with the queue's `maxAgeMs` and its metadata. `kept` is the message at QoS 1 or 2. */
export function storedFormOf(
  publication: Publication,
  kept: Publication,
  targeted: TargetedMessage | undefined,
  declaration: QueueDeclaration | undefined,
  enqueuedUs: number,
  { timeline, random }: Pick<MqttServices, 'timeline' | 'random'>,
): Publication {
  const { topic, payload, qos, retain } = kept
  let { properties, expiresAtMs } = kept
  if (declaration?.maxAgeMs !== undefined) {
    const ageMs = Math.max(0, Math.floor((enqueuedUs - (targeted?.enqueuedUs ?? enqueuedUs)) / 1000))
    const remainingMs = Math.max(0, declaration.maxAgeMs - ageMs)
    expiresAtMs = Math.min(expiresAtMs ?? Infinity, timeline.now() + remainingMs)
  }
  const isRedriven = targeted?.isRedriven === true
  let origin: string | undefined
  let shortenedByMs: number | undefined
  if (declaration?.connector !== undefined) {
    const { id: queueId } = declaration.part?.of ?? declaration
    const returning = parseConnectorOrigin(publication, queueId)
    if (returning === undefined) origin = newOrigin(publication, queueId, enqueuedUs, random)
    else ({ origin, properties } = returning)
    if (expiresAtMs !== undefined) shortenedByMs = Math.floor((kept.expiresAtMs ?? Infinity) - expiresAtMs)
  }
  const publisher = encodeMetadata({ enqueuedUs, deliveries: 0, isRedriven, shortenedByMs, origin })
  return { topic, payload, qos, retain, properties, expiresAtMs, publisher, id: kept.id }
}

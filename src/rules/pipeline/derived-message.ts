import { limits as fixedLimits } from '../../../core/limits.ts'
import type { MessageLimits } from '../../../core/ports/rules.ts'
import type { Publication } from '../../../core/publication.ts'
import { withMarkersFor } from '../../mqtt/bridges/loop-marker.ts'
import { textRefusalOf } from '../../mqtt/control-characters.ts'
import { PublishEncoder } from '../../mqtt/wire/publish-encoder.ts'
import { checkTopic } from './template.ts'

const encoder = new PublishEncoder()

type Changes = Partial<
  Pick<Publication, 'topic' | 'payload' | 'qos' | 'retain' | 'properties' | 'expiresAtMs' | 'id'>
>

/**
 * Returns a changed copy of a message, or throws if a client could not have published it. Spreading would lose a `PlainPublication`'s
 * payload.
 */
export function derive(
  original: Publication,
  changes: Changes,
  limits: MessageLimits,
  allowsDollar = false,
): Publication {
  const { topic, payload, qos, retain, properties, expiresAtMs, publisher, id } = original
  const message = Object.assign(
    { topic, payload, qos, retain, properties, expiresAtMs, publisher, id },
    changes,
  ) as { -readonly [Key in keyof Publication]: Publication[Key] }
  if (changes.topic !== undefined) {
    checkTopic(changes.topic, limits.topicLevelsMax, allowsDollar)
    message.properties = withMarkersFor(original, message)
  }
  const refusal = textRefusalOf(message, limits)
  if (refusal !== undefined) throw new Error(refusal.detail)
  const byteCount = encoder.measure(message, 5, message.qos)
  if (byteCount <= limits.packetBytesMax) return message
  const isLargeImport = encoder.measure(original, 5, qos) > limits.packetBytesMax
  const fits =
    byteCount <= fixedLimits.importedPacketBytesMax && message.payload.length <= fixedLimits.packetBytesMax
  if (isLargeImport && fits) return message
  throw new Error(`the new message has ${byteCount} bytes, more than mqtt.packetBytesMax`)
}

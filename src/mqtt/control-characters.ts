/**
 * Keeps control characters and non-characters out of new messages, unless `mqtt.allowControlCharacters` is set.
 *
 * A receiver may treat them as a malformed packet (MQTT 5 sections 1.5.4 and 5.4.9), and libmosquitto does. It disconnects without an
 * acknowledgement, so one such message would stop a persistent session for good. Stored messages and peers' forwards are not checked.
 */
import type { Publication } from '../../core/publication.ts'
import type { MqttOptions } from './mqtt-options.ts'
import { refusals, type Refusal } from './publish-refusals.ts'
import { unsupportedFeatureOf } from './unsupported-prefixes.ts'
import { packetType } from './wire/packet-types.ts'
import { walkProperties } from './wire/properties.ts'

type Options = Pick<MqttOptions, 'allowControlCharacters'>
type Message = Pick<Publication, 'topic' | 'payload' | 'retain' | 'properties'>

/** The characters that `isMqttString` refuses in strict mode. */
const CONTROL_CHARACTERS = /[\p{Cc}\p{Noncharacter_Code_Point}]/gu

export const HAS_CONTROL = 'contains a control character or non-character (mqtt.allowControlCharacters)'

export function isRefusedText(text: string, { allowControlCharacters }: Options): boolean {
  return allowControlCharacters !== true && text.search(CONTROL_CHARACTERS) !== -1
}

export function percentEncodeControlCharacters(text: string): string {
  return text.replace(CONTROL_CHARACTERS, encodeURIComponent)
}

/** A retained message can be deleted whatever its topic; see `isHiddenDeletion`. */
export function textRefusalOf(message: Message, options: Options): Refusal | undefined {
  if (options.allowControlCharacters === true) return undefined
  const { topic, properties } = message
  if (isRefusedText(topic, options) && !isDeletion(message)) return refusals.controlInTopic
  const fault =
    properties && walkProperties(properties, 0, properties.length, packetType.publish, undefined, true)
  return fault && refusals.controlInProperty
}

/** True for the deletion of a retained message whose topic is refused. The nodes apply it, but pass it to no session. */
export function isHiddenDeletion(message: Publication, options: Options): boolean {
  return message.stamp !== undefined && message.payload.length === 0 && isRefusedText(message.topic, options)
}

function isDeletion({ topic, payload, retain }: Message): boolean {
  return retain && payload.length === 0 && unsupportedFeatureOf(topic) !== 'delayed'
}

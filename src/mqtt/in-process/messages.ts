/** The messages of the embedding API, and their conversion to and from the broker’s types. */
import { type IPublishPacket, generate } from 'mqtt-packet'
import { errorMessage, GrapevineError } from '../../../core/errors.ts'
import type { QoS } from '../../../core/qos.ts'
import type { Publication } from '../../../core/publication.ts'
import { readVarint } from '../wire/properties.ts'
import { PublishDecoder } from '../wire/publish-decoder.ts'
import { asBuffer } from '../wire/utf8.ts'

/** The MQTT 5 properties of a message, named as in MQTT.js. */
export interface MessageProperties {
  /** True declares that the payload is UTF-8. */
  readonly payloadFormatIndicator?: boolean | undefined
  /** The message's lifetime, in seconds. */
  readonly messageExpiryInterval?: number | undefined
  readonly contentType?: string | undefined
  readonly responseTopic?: string | undefined
  readonly correlationData?: Uint8Array | undefined
  readonly userProperties?: Readonly<Record<string, string | readonly string[]>> | undefined
}

export interface OutgoingMessage {
  readonly topic: string
  /** A string is sent as UTF-8. */
  readonly payload: string | Uint8Array
  /** Default: 0. */
  readonly qos?: QoS | undefined
  /** Default: false. */
  readonly retain?: boolean | undefined
  readonly properties?: MessageProperties | undefined
}

export interface ReceivedMessage {
  readonly topic: string
  readonly payload: Buffer
  /** The lower of the message's QoS and the subscription's; always 1 from a durable queue. */
  readonly qos: QoS
  /** True if the message was retained before the subscription began. */
  readonly retain: boolean
  readonly properties: MessageProperties
}

const decoder = new PublishDecoder(1)

/** Returns a copy of the message. `nowMs` is `Timeline` time. Checks the types for JavaScript callers, and throws MESSAGE_INVALID. */
export function publicationOf(message: OutgoingMessage, nowMs: number): Publication {
  if (typeof message?.topic !== 'string')
    throw invalidMessage('expected an object such as { topic: "a/b", payload: "text" }')
  const { topic, payload, qos = 0, retain = false } = message
  if (typeof payload !== 'string' && !(payload instanceof Uint8Array))
    throw invalidMessage('the payload must be a string or a Buffer; use JSON.stringify for an object')
  if (![0, 1, 2].includes(qos)) throw invalidMessage('qos must be 0, 1 or 2')
  if (typeof retain !== 'boolean') throw invalidMessage('retain must be true or false')
  const { properties, messageExpirySeconds } = message.properties ? encodeProperties(message.properties) : {}
  const expiresAtMs = messageExpirySeconds === undefined ? undefined : nowMs + messageExpirySeconds * 1000
  return {
    topic: topic.toWellFormed(),
    payload: Buffer.from(payload),
    qos,
    retain,
    properties,
    expiresAtMs,
    publisher: '',
  }
}

/** Encodes the properties in an otherwise empty PUBLISH and decodes that, so that they are validated like a client's. */
function encodeProperties(
  properties: MessageProperties,
): Pick<PublishDecoder, 'properties' | 'messageExpirySeconds'> {
  const bytes = emptyPacketWith(properties)
  const [, bodyStart = 0] = readVarint(bytes, 1, bytes.length) ?? []
  const fault = decoder.decode(bytes, 0, bodyStart, bytes.length, 5)
  if (fault !== undefined) throw invalidMessage(fault.detail)
  return { properties: decoder.properties, messageExpirySeconds: decoder.messageExpirySeconds }
}

function emptyPacketWith(properties: MessageProperties): Buffer {
  const { payloadFormatIndicator, messageExpiryInterval, contentType, responseTopic } = properties
  const { correlationData, userProperties } = properties
  const packet = {
    cmd: 'publish',
    topic: 't',
    payload: '',
    qos: 0,
    retain: false,
    dup: false,
    properties: {
      payloadFormatIndicator,
      messageExpiryInterval,
      contentType,
      responseTopic,
      correlationData: correlationData instanceof Uint8Array ? asBuffer(correlationData) : correlationData,
      // mqtt-packet returns an empty buffer instead of a packet if the set of user properties is empty, so the field is left out.
      userProperties: Object.values(userProperties ?? {}).flat().length === 0 ? undefined : userProperties,
    },
  }
  try {
    return generate(packet as IPublishPacket, { protocolVersion: 5 })
  } catch (error) {
    throw invalidMessage(`a property is too long or has the wrong type (${errorMessage(error)})`)
  }
}

export function invalidMessage(detail: string): GrapevineError {
  return new GrapevineError('MESSAGE_INVALID', `cannot publish the message: ${detail}`)
}

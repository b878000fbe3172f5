/** The messages of in-process clients, and their conversion to and from PUBLISH packets. */
import { isUtf8 } from 'node:buffer'
import type { IPublishPacket } from 'mqtt-packet'
import generate from 'mqtt-packet/generate.js'
import { errorMessage, GrapevineError } from '../../../core/errors.ts'
import type { QoS } from '../../../core/qos.ts'
import { isReservedTopic, topicNameFault } from '../../../core/topic.ts'
import type { MqttOptions } from '../mqtt-services.ts'
import { readVarint, uint16 } from '../wire/properties.ts'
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

/** A valid PUBLISH packet. At QoS 1 and 2, the sender must still write the packet id at `packetIdOffset`. */
export interface EncodedMessage {
  readonly bytes: Buffer
  readonly qos: QoS
  readonly packetIdOffset: number
}

type MessageLimits = Pick<MqttOptions, 'topicLevelsMax' | 'packetBytesMax' | 'retainAvailable'>

/** Validates and encodes messages. An invalid one could make the broker close the connection, failing every pending publish. */
export class MessageEncoder {
  readonly #limits: MessageLimits
  readonly #decoder: PublishDecoder

  constructor(limits: MessageLimits) {
    this.#limits = limits
    this.#decoder = new PublishDecoder(limits.topicLevelsMax)
  }

  /** Encodes a copy of the message. Throws TOPIC_INVALID or MESSAGE_INVALID; checks types for JavaScript callers. */
  encode(message: OutgoingMessage): EncodedMessage {
    if (typeof message?.topic !== 'string')
      throw invalid('expected an object such as { topic: "a/b", payload: "text" }')
    const { topic, payload, qos = 0, retain = false } = message
    const { topicLevelsMax, packetBytesMax, retainAvailable } = this.#limits
    const topicFault = isReservedTopic(topic)
      ? 'is below $SYS, which is reserved for the broker'
      : topicNameFault(topic, topicLevelsMax)
    if (topicFault !== undefined)
      throw new GrapevineError('TOPIC_INVALID', `cannot publish: the topic ${topicFault}`)
    if (typeof payload !== 'string' && !(payload instanceof Uint8Array))
      throw invalid('the payload must be a string or a Buffer; use JSON.stringify for an object')
    if (![0, 1, 2].includes(qos)) throw invalid('qos must be 0, 1 or 2')
    if (typeof retain !== 'boolean') throw invalid('retain must be true or false')
    if (retain && !retainAvailable) throw invalid('retained messages are disabled (mqtt.retainAvailable)')
    const bytes = encodePacket({ ...message, qos, retain })
    if (bytes.length > packetBytesMax)
      throw invalid(`its ${bytes.length} bytes exceed the limit of ${packetBytesMax} (mqtt.packetBytesMax)`)
    const [, bodyStart = 0] = readVarint(bytes, 1, bytes.length) ?? []
    const fault = this.#decoder.decode(bytes, 0, bodyStart, bytes.length, 5)
    if (fault !== undefined) throw invalid(fault.detail)
    if (this.#decoder.isUtf8Payload && !isUtf8(this.#decoder.payload))
      throw invalid('payloadFormatIndicator is set, but the payload is not UTF-8')
    return { bytes, qos, packetIdOffset: bodyStart + 2 + uint16(bytes, bodyStart) }
  }
}

export function receivedMessage({
  topic,
  payload,
  qos,
  retain,
  properties = {},
}: IPublishPacket): ReceivedMessage {
  return { topic, payload: payload as Buffer, qos, retain, properties }
}

function encodePacket({ topic, payload, qos, retain, properties }: OutgoingMessage): Buffer {
  const { payloadFormatIndicator, messageExpiryInterval, contentType, responseTopic } = properties ?? {}
  const { correlationData, userProperties } = properties ?? {}
  const packet = {
    ...{ cmd: 'publish', topic, qos, retain, dup: false, messageId: 1 },
    payload: typeof payload === 'string' ? payload : asBuffer(payload),
    properties: {
      ...{ payloadFormatIndicator, messageExpiryInterval, contentType, responseTopic },
      correlationData: correlationData instanceof Uint8Array ? asBuffer(correlationData) : correlationData,
      // mqtt-packet returns an empty buffer instead of a packet if the set of user properties is empty, so the field is left out.
      userProperties: Object.values(userProperties ?? {}).flat().length === 0 ? undefined : userProperties,
    },
  }
  try {
    return generate(packet as IPublishPacket, { protocolVersion: 5 })
  } catch (error) {
    throw invalid(`the topic or a property is too long or has the wrong type (${errorMessage(error)})`)
  }
}

function invalid(detail: string): GrapevineError {
  return new GrapevineError('MESSAGE_INVALID', `cannot publish the message: ${detail}`)
}

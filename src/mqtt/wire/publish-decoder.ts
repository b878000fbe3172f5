/**
 * Decodes PUBLISH (MQTT 5 section 3.3, 3.1.1 section 3.3) without copying the payload.
 *
 * All client connections of a broker share one decoder: its fields describe the last packet and are valid until the next
 * `decode`. It validates only the packet itself; the handler checks what the connection is allowed to do.
 */
import { Buffer } from 'node:buffer'
import type { QoS } from '../../../core/qos.ts'
import type { TopicFault } from '../../../core/topic.ts'
import { malformed } from '../reason-codes.ts'
import { packetType, type PacketFault, type ProtocolVersion } from './packet-types.ts'
import {
  prefixedEnd,
  property,
  readVarint,
  forwardedProperties,
  uint16,
  uint32,
  walkProperties,
} from './properties.ts'
import { TopicTable } from './topic-table.ts'

const EMPTY = new Uint8Array(0)
/** The share of a buffer that a payload must fill to be kept in place. Queue limits do not count the rest. */
const KEPT_SHARE_MIN = 15 / 16
/** Smaller payloads are copied into Node's buffer pool, which is cheaper than keeping an allocation for each. */
const KEPT_BYTES_MIN = 32 * 1024

export class PublishDecoder {
  /** Empty when the packet carries only a topic alias. */
  topic = ''
  /** Why `topic` is not a valid topic name; undefined if it is. */
  topicFault: TopicFault | undefined = undefined
  /** True if the topic or a string property has a control character or non-character. */
  hasControlCharacter = false
  qos: QoS = 0
  retain = false
  /** The packet identifier; 0 at QoS 0. */
  packetId = 0
  bytes: Uint8Array = EMPTY
  /** The payload is [`payloadStart`, `payloadEnd`) of `bytes`. */
  payloadStart = 0
  payloadEnd = 0
  /** True if the packet is QoS 0 without flags or properties. Only such a packet can be forwarded verbatim. */
  isPlain = false
  /** The encoded properties forwarded with the message; either a view into the packet or a copy. */
  properties: Uint8Array | undefined = undefined
  messageExpirySeconds: number | undefined = undefined
  /** Undefined if absent. The invalid value 0 is left for the handler to reject. */
  topicAlias: number | undefined = undefined
  /** True if the Payload Format Indicator declares the payload to be UTF-8. */
  isUtf8Payload = false
  /** Bytes taken by Message Expiry Interval and Topic Alias, the properties that are not forwarded verbatim. */
  #localPropertyBytes = 0
  readonly #topics: TopicTable

  constructor(topicLevelsMax: number) {
    this.#topics = new TopicTable(topicLevelsMax)
  }

  /** A view of the payload. */
  get payload(): Uint8Array {
    return this.bytes.subarray(this.payloadStart, this.payloadEnd)
  }

  /** Returns the payload in memory that holds little else. A large packet has a buffer of its own, and is not copied again. */
  keepPayload(): Uint8Array {
    const { bytes, payloadStart } = this
    const length = this.payloadEnd - payloadStart
    if (length < KEPT_BYTES_MIN || length < bytes.buffer.byteLength * KEPT_SHARE_MIN)
      return this.copyPayload()
    return Buffer.from(bytes.buffer, bytes.byteOffset + payloadStart, length)
  }

  /** Returns a copy of the payload that is safe to keep and to change. */
  copyPayload(): Uint8Array {
    const copy = Buffer.allocUnsafe(this.payloadEnd - this.payloadStart)
    ;(Buffer.prototype as Buffer).copy.call(this.bytes, copy, 0, this.payloadStart, this.payloadEnd)
    return copy
  }

  decode(
    bytes: Uint8Array,
    start: number,
    bodyStart: number,
    end: number,
    version: ProtocolVersion,
  ): PacketFault | undefined {
    const first = bytes[start] as number
    const qos = (first >> 1) & 3
    if (qos === 3) return malformed('QoS 3') // [MQTT-3.3.1-4]
    this.qos = qos as QoS
    this.retain = (first & 1) !== 0
    // [MQTT-3.3.1-2]; MQTT 3.1 leaves DUP undefined at QoS 0.
    if (qos === 0 && (first & 8) !== 0 && version > 3) return malformed('DUP at QoS 0')
    const topicEnd = prefixedEnd(bytes, bodyStart, end)
    if (topicEnd === -1) return malformed('topic is truncated')
    const topic = this.#topics.get(bytes, bodyStart + 2, topicEnd)
    if (topic === undefined) return malformed('topic is not UTF-8') // [MQTT-3.3.2-1]
    this.topic = topic
    this.topicFault = this.#topics.fault
    this.hasControlCharacter = this.#topics.hasControlCharacter
    let at = topicEnd
    this.packetId = 0
    if (qos > 0) {
      if (at + 2 > end) return malformed('packet identifier is missing')
      this.packetId = uint16(bytes, at)
      if (this.packetId === 0) return malformed('packet identifier 0') // [MQTT-2.2.1-3]
      at += 2
    }
    this.properties = undefined
    this.messageExpirySeconds = undefined
    this.topicAlias = undefined
    this.isUtf8Payload = false
    this.isPlain = (first & 0x0f) === 0
    if (version === 5) {
      if (bytes[at] === 0 && at < end) at++
      else {
        this.isPlain = false
        const length = readVarint(bytes, at, end)
        if (length === undefined || length[1] + length[0] > end) return malformed('invalid property length')
        const fault = this.#decodeProperties(bytes, length[1], length[1] + length[0])
        if (fault !== undefined) return fault
        at = length[1] + length[0]
      }
    }
    this.bytes = bytes
    this.payloadStart = at
    this.payloadEnd = end
    return undefined
  }

  #decodeProperties(bytes: Uint8Array, start: number, end: number): PacketFault | undefined {
    if (this.#walk(bytes, start, end, true) !== undefined) {
      const fault = this.#walk(bytes, start, end, false)
      if (fault !== undefined) return fault
      this.hasControlCharacter = true
    }
    if (this.#localPropertyBytes === end - start) return undefined
    this.properties =
      this.#localPropertyBytes === 0
        ? bytes.subarray(start, end)
        : forwardedProperties(bytes, start, end, packetType.publish)
    return undefined
  }

  #walk(bytes: Uint8Array, start: number, end: number, isStrict: boolean): PacketFault | undefined {
    this.#localPropertyBytes = 0
    return walkProperties(bytes, start, end, packetType.publish, this.#visit, isStrict)
  }

  readonly #visit = (
    id: number,
    bytes: Uint8Array,
    start: number,
    valueStart: number,
    valueEnd: number,
  ): void => {
    if (id === property.messageExpiryInterval) {
      this.messageExpirySeconds = uint32(bytes, valueStart)
    } else if (id === property.topicAlias) {
      this.topicAlias = uint16(bytes, valueStart)
    } else {
      if (id === property.payloadFormatIndicator) this.isUtf8Payload = bytes[valueStart] === 1
      return
    }
    this.#localPropertyBytes += valueEnd - start
  }
}

/**
 * Encodes PUBLISH once per variant (protocol version, QoS and retain flag) and reuses the bytes, except for packets with `PublishExtras`.
 * The first subscriber's packet is normally written directly to its output, since most messages have only one subscriber.
 *
 * A publication is usually delivered to all its subscribers consecutively, so only the latest publication's variants are
 * cached. Deliveries of a cached packet differ only in the packet identifier and DUP flag, which the caller patches into its own copy.
 * Invariant: the returned bytes are valid until the next publication is encoded.
 */
import { Buffer } from 'node:buffer'
import { varintBytes, type Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { packetType, type ProtocolVersion } from './packet-types.ts'
import { property, writeVarint } from './properties.ts'

export interface EncodedPublish {
  readonly bytes: Uint8Array
  /** Offset of the packet identifier; -1 at QoS 0. */
  readonly packetIdOffset: number
}

/** MQTT 5 fields that are specific to one subscriber. */
export interface PublishExtras {
  readonly subscriptionIdentifiers: readonly number[]
  /** 0 means no alias. */
  readonly topicAlias: number
  /** True if the client already knows the alias, so the topic is left empty. */
  readonly omitsTopic: boolean
}

export const NO_EXTRAS: PublishExtras = { subscriptionIdentifiers: [], topicAlias: 0, omitsTopic: false }
const VARIANTS = 12 // (v3.x | v5) × QoS × retain
/** Topics up to this length are copied in a loop, which avoids the fixed cost of calling `copy`. */
const FEW_BYTES = 64

export class PublishEncoder {
  #publication: Publication | undefined = undefined
  readonly #variants: (EncodedPublish | undefined)[] = new Array<undefined>(VARIANTS).fill(undefined)
  #hasVariants = false
  #lastPayload: Uint8Array | undefined
  /** The Message Expiry Interval of the cached variants, in seconds. Unused if the publication does not expire. */
  #expirySeconds = 0
  /** The last topic encoded, cached because messages on one topic tend to arrive together. */
  #topic = ''
  /** Holds `#topic` in UTF-8, in its first `#topicBytes` bytes. */
  #topicBuffer = Buffer.alloc(0)
  #topicBytes = 0
  // Set by `measure`, as is `#propertyBytes`.
  #remaining = 0
  #propertyBytes = 0

  /** Makes `publication` the current one. Returns true if it was not already, that is, on the first of its consecutive deliveries. */
  isFirst(publication: Publication): boolean {
    if (publication === this.#publication) return false
    this.#publication = publication
    if (this.#hasVariants) this.#variants.fill(undefined)
    this.#hasVariants = false
    return true
  }

  /** True if the previous call had the same payload. Unlike `isFirst`, it recognizes a message that was read from several queues. */
  isRepeated(payload: Uint8Array): boolean {
    const isSame = payload === this.#lastPayload
    this.#lastPayload = payload
    return isSame
  }

  /** Returns the variant's cached packet. `nowMs` (`Timeline` time) sets the Message Expiry Interval [MQTT-3.3.2-6]. */
  encode(
    publication: Publication,
    version: ProtocolVersion,
    qos: QoS,
    retain: boolean,
    nowMs: number,
  ): EncodedPublish {
    this.isFirst(publication)
    if (publication.expiresAtMs !== undefined) {
      // A retained or queued publication may be delivered again much later, with no other publication encoded in between.
      const seconds = secondsLeft(publication.expiresAtMs, nowMs)
      if (seconds !== this.#expirySeconds) this.#variants.fill(undefined)
      this.#expirySeconds = seconds
    }
    this.#hasVariants = true
    const variant = (version === 5 ? 6 : 0) + qos * 2 + (retain ? 1 : 0)
    return (this.#variants[variant] ??= this.encodeUncached(publication, version, qos, retain, nowMs))
  }

  /** Returns the length of the packet that the next `write` call will write. */
  measure(publication: Publication, version: ProtocolVersion, qos: QoS, extras = NO_EXTRAS): number {
    const topic = extras.omitsTopic ? '' : publication.topic
    if (topic !== this.#topic) {
      this.#topic = topic
      // A UTF-16 code unit takes at most three bytes.
      if (this.#topicBuffer.length < 3 * topic.length) this.#topicBuffer = Buffer.alloc(3 * topic.length)
      this.#topicBytes = this.#topicBuffer.write(topic)
    }
    this.#propertyBytes = version === 5 ? propertiesLength(publication, extras) : 0
    const propertyBlock = version === 5 ? varintBytes(this.#propertyBytes) + this.#propertyBytes : 0
    const { payload } = publication
    this.#remaining = 2 + this.#topicBytes + (qos > 0 ? 2 : 0) + propertyBlock + payload.length
    return 1 + varintBytes(this.#remaining) + this.#remaining
  }

  /**
   * Writes the measured packet at `start` with packet identifier 0. Returns that field's offset; -1 at QoS 0. `omittedBytes` at its end are
   * left to the caller: none, the payload, or the payload and the publication's properties.
   */
  write(
    bytes: Buffer,
    start: number,
    publication: Publication,
    version: ProtocolVersion,
    qos: QoS,
    retain: boolean,
    nowMs: number,
    extras = NO_EXTRAS,
    omittedBytes = 0,
  ): number {
    const { properties, payload } = publication
    const topic = this.#topicBuffer
    const topicBytes = this.#topicBytes
    bytes[start] = (packetType.publish << 4) | (qos << 1) | (retain ? 1 : 0)
    let at = writeVarint(bytes, start + 1, this.#remaining)
    bytes[at++] = topicBytes >> 8
    bytes[at++] = topicBytes & 0xff
    if (topicBytes > FEW_BYTES) topic.copy(bytes, at, 0, topicBytes)
    else for (let i = 0; i < topicBytes; i++) bytes[at + i] = topic[i] as number
    at += topicBytes
    let packetIdAt = -1
    if (qos > 0) {
      packetIdAt = at
      bytes[at++] = 0
      bytes[at++] = 0
    }
    if (version === 5) {
      at = writeVarint(bytes, at, this.#propertyBytes)
      at = writeOwnProperties(bytes, at, publication, extras, nowMs)
      if (properties !== undefined && omittedBytes <= payload.length) {
        bytes.set(properties, at)
        at += properties.length
      }
    }
    if (omittedBytes === 0) bytes.set(payload, at)
    return packetIdAt
  }

  /** Encodes a whole PUBLISH packet with packet identifier 0. */
  encodeUncached(
    publication: Publication,
    version: ProtocolVersion,
    qos: QoS,
    retain: boolean,
    nowMs: number,
    extras = NO_EXTRAS,
  ): EncodedPublish {
    const bytes = Buffer.allocUnsafe(this.measure(publication, version, qos, extras))
    return { bytes, packetIdOffset: this.write(bytes, 0, publication, version, qos, retain, nowMs, extras) }
  }
}

function secondsLeft(expiresAtMs: number, nowMs: number): number {
  return Math.max(0, Math.ceil((expiresAtMs - nowMs) / 1000))
}

function propertiesLength({ properties, expiresAtMs }: Publication, extras: PublishExtras): number {
  let length = properties === undefined ? 0 : properties.length
  if (expiresAtMs !== undefined) length += 5
  if (extras.topicAlias > 0) length += 3
  for (const identifier of extras.subscriptionIdentifiers) length += 1 + varintBytes(identifier)
  return length
}

/** Writes the properties that the broker adds to those of the publisher. */
function writeOwnProperties(
  bytes: Buffer,
  start: number,
  { expiresAtMs }: Publication,
  { topicAlias, subscriptionIdentifiers }: PublishExtras,
  nowMs: number,
): number {
  let at = start
  if (expiresAtMs !== undefined) {
    bytes[at++] = property.messageExpiryInterval
    at = bytes.writeUInt32BE(secondsLeft(expiresAtMs, nowMs), at)
  }
  if (topicAlias > 0) {
    bytes[at++] = property.topicAlias
    at = bytes.writeUInt16BE(topicAlias, at)
  }
  for (const identifier of subscriptionIdentifiers) {
    bytes[at++] = property.subscriptionIdentifier
    at = writeVarint(bytes, at, identifier)
  }
  return at
}

import type { Incarnation } from './ids.ts'
import type { QoS } from './qos.ts'

/** A QoS 0 PUBLISH packet without flags or properties, which can be forwarded verbatim. Its bytes are immutable. */
export interface PlainPacket {
  readonly bytes: Uint8Array
  readonly start: number
  /** The payload spans from this offset to `end`. */
  readonly payloadStart: number
  readonly end: number
  /** True for MQTT 5, where a zero property length follows the topic. */
  readonly isVersion5: boolean
}

/**
 * Identifies a QoS ≥ 1 publication, or a will at any QoS, across resends, session migrations and outboxes (PROTOCOL 6): the incarnation of
 * the ingress node and a number that counts from 1 in that incarnation, or from `FIRST_WILL_NUMBER` for wills. A dead-lettered or redriven
 * message has a synthetic id, and one that is reassigned to another member of a shared subscription (`reassignShared`) gets a new id.
 */
export interface MessageId {
  readonly incarnation: Incarnation
  readonly number: number
}

/**
 * Message numbers from this value up are reserved for wills, which any node may publish at any time. At a million
 * messages per second, ordinary numbers would reach it after about nine years.
 */
export const FIRST_WILL_NUMBER = 2 ** 48

/** Without the brand, the compiler would conclude that any other id is undefined. */
type WillId = MessageId & { readonly brand: unique symbol }

export function isWillId(id: MessageId | undefined): id is WillId {
  return id !== undefined && id.number >= FIRST_WILL_NUMBER
}

/** Exceeds the number of wills that one incarnation can accept. */
const WILL_COPY_STRIDE = 2 ** 40

/** Returns the id for a rule's copy of a will. Every node that publishes the will derives the same one, so that repeats are dropped. */
export function willCopyId({ incarnation, number }: MessageId, copyIndex: number): MessageId {
  return { incarnation, number: number + (copyIndex + 1) * WILL_COPY_STRIDE }
}

/**
 * Orders a topic's retained messages across the cluster: the higher `time` wins, then the higher `origin`. `time` is a
 * hybrid timestamp (hybrid-clock.ts).
 */
export interface RetainedStamp {
  readonly time: number
  /** Encodes the publishing client and the ingress node (retained-origin.ts). */
  readonly origin: number
}

/**
 * An accepted PUBLISH being routed to subscribers, on the ingress node or on a node it was forwarded to. It is shared by all deliveries and
 * must not be modified once routing has begun, except that the router fills in `id`, `resizeNumber` and `publisherKey`.
 */
export interface Publication {
  readonly topic: string
  /**
   * At QoS ≥ 1, valid for as long as it is referenced. At QoS 0, the payload and `properties` may be views that are
   * valid only during the call that routes or delivers the publication; copy them to keep them.
   */
  readonly payload: Uint8Array
  /** The published QoS. A delivery uses the lower of this and the subscription's QoS. */
  readonly qos: QoS
  readonly retain: boolean
  /**
   * The MQTT 5 properties that travel with the message (payload format, content type, response topic, correlation data,
   * user properties), encoded as on the wire, in the order received [MQTT-3.3.2-18], without their length prefix. They
   * are validated at ingress. Undefined when there are none.
   */
  readonly properties: Uint8Array | undefined
  /** Expiry time on this node's timeline (timeline.ts); undefined if the message never expires. */
  readonly expiresAtMs: number | undefined
  /** The publisher's client id; empty if there is none or it is unknown. Durable queues keep `MessageMetadata` here. */
  readonly publisher: string
  /** The latest queue resize (`QueueDeclaration.resizeNumber`) in effect on the node that routed the message. */
  readonly resizeNumber?: number | undefined
  /**
   * A 32-bit hash of the publisher's client id, attached when the message is forwarded to a shared subscription under the `sticky`
   * strategy, because the receiving node is not always sent the id. Under other strategies it is absent or 0.
   */
  readonly publisherKey?: number | undefined
  /** True for a shared-subscription message that comes from another member's session or from an outbox (PROTOCOL 12.3). */
  readonly isBacklog?: boolean | undefined
  /** Set during delivery for a retained QoS 2 write that its publisher has retransmitted to another node (PROTOCOL 10.13). */
  readonly isStoredAgain?: true
  /** Set on a topic's stored write that a session gets again (PROTOCOL 10.13). */
  readonly isRepeat?: true | undefined
  /** Set during delivery for a will that follows its client's outdated status a second time (PROTOCOL 11.7). */
  readonly isRepeatedWill?: true
  /** Undefined until the ingress node assigns it. At QoS 0 only a will has one. */
  readonly id?: MessageId | undefined
  /** Set by the ingress node on a message that replaces its topic's retained message. */
  readonly stamp?: RetainedStamp | undefined
  /** The original packet; may be set only if that is a `PlainPacket`. Deliveries and forwards reuse its bytes where they can. */
  readonly packet?: PlainPacket | undefined
}

/** Returns the size that a message counts against a queue's byte limit. */
export function queuedBytes({ payload, topic, properties }: Publication): number {
  return payload.length + topic.length + (properties?.length ?? 0) + 64
}

/** Returns the size of the message's MQTT 5 packet at QoS ≥ 1, without a topic alias or subscription identifiers. */
export function packetBytesOf({ topic, payload, properties, expiresAtMs }: Publication): number {
  const propertyBytes = (properties?.length ?? 0) + (expiresAtMs === undefined ? 0 : 5)
  // The topic's length and the packet identifier take two bytes each.
  const rest = Buffer.byteLength(topic) + 4 + varintBytes(propertyBytes) + propertyBytes + payload.length
  return 1 + varintBytes(rest) + rest
}

/** Returns the size of an MQTT Variable Byte Integer. */
export function varintBytes(value: number): number {
  return value < 128 ? 1 : value < 16_384 ? 2 : value < 2_097_152 ? 3 : 4
}

/**
 * Decodes the less frequent client packets (SUBSCRIBE, UNSUBSCRIBE, DISCONNECT, AUTH), each in a single strict pass.
 *
 * Invariant: a returned packet was complete and well-formed, with no trailing bytes. The handler validates the syntax
 * of topic filters.
 */
import type { QoS } from '../../../core/qos.ts'
import { malformed, protocolError } from '../reason-codes.ts'
import { packetType, type PacketFault, type ProtocolVersion } from './packet-types.ts'
import {
  property,
  propertyBlock,
  readVarint,
  stringEnd,
  uint16,
  uint32,
  walkProperties,
  walkPropertyBlock,
} from './properties.ts'
import { decodeUtf8 } from './utf8.ts'

/** One filter of a SUBSCRIBE with its options. MQTT 3 clients can set only the QoS. */
export interface RequestedSubscription {
  readonly topic: string
  readonly qos: QoS
  /** No Local. */
  readonly nl: boolean
  /** Retain As Published. */
  readonly rap: boolean
  /** Retain Handling. */
  readonly rh: number
}

export interface SubscribePacket {
  readonly cmd: 'subscribe'
  readonly messageId: number
  readonly subscriptions: readonly RequestedSubscription[]
  readonly subscriptionIdentifier: number | undefined
  /** The encoded properties, for `userPropertiesNamed`. A view into the packet. */
  readonly properties: Uint8Array
}

export interface UnsubscribePacket {
  readonly cmd: 'unsubscribe'
  readonly messageId: number
  readonly unsubscriptions: readonly string[]
}

export interface DisconnectPacket {
  readonly cmd: 'disconnect'
  readonly reasonCode: number
  readonly sessionExpirySeconds: number | undefined
}

export interface AuthPacket {
  readonly cmd: 'auth'
  readonly reasonCode: number
  readonly authenticationMethod: string | undefined
  readonly authenticationData: Uint8Array | undefined
}

export type ControlPacket = SubscribePacket | UnsubscribePacket | DisconnectPacket | AuthPacket

/** Decodes a packet of `type` whose variable header begins at `bodyStart`. */
export function decodeControl(
  type: number,
  bytes: Uint8Array,
  bodyStart: number,
  end: number,
  version: ProtocolVersion,
): ControlPacket | PacketFault {
  switch (type) {
    case packetType.subscribe:
    case packetType.unsubscribe:
      return decodeFilters(type, bytes, bodyStart, end, version)
    case packetType.disconnect:
      return decodeDisconnect(bytes, bodyStart, end, version)
    case packetType.auth:
      return version === 5 ? decodeAuth(bytes, bodyStart, end) : protocolError('AUTH requires MQTT 5')
    default:
      return protocolError(`a client may not send packet type ${type}`)
  }
}

function decodeFilters(
  type: number,
  bytes: Uint8Array,
  bodyStart: number,
  end: number,
  version: ProtocolVersion,
): SubscribePacket | UnsubscribePacket | PacketFault {
  let at = bodyStart + 2
  if (at > end) return malformed('packet identifier is missing')
  const messageId = uint16(bytes, bodyStart)
  if (messageId === 0) return malformed('packet identifier 0') // [MQTT-2.2.1-3]
  let subscriptionIdentifier: number | undefined
  let properties: Uint8Array = NO_PROPERTIES
  if (version === 5) {
    const block = walkPropertyBlock(bytes, at, end, type, (id, _bytes, _start, valueStart, valueEnd) => {
      if (id === property.subscriptionIdentifier)
        subscriptionIdentifier = readVarint(bytes, valueStart, valueEnd)?.[0]
    })
    if ('detail' in block) return block
    properties = bytes.subarray(block.start, block.end)
    at = block.end
  }
  if (at === end) return protocolError('no topic filter') // [MQTT-3.8.3-2] [MQTT-3.10.3-2]
  const unsubscriptions: string[] = []
  const subscriptions: RequestedSubscription[] = []
  while (at < end) {
    const filterEnd = stringEnd(bytes, at, end)
    if (filterEnd === -1) return malformed('malformed topic filter') // [MQTT-3.8.3-1] [MQTT-3.10.3-1]
    const topic = decodeUtf8(bytes, at + 2, filterEnd)
    at = filterEnd
    if (type === packetType.unsubscribe) {
      unsubscriptions.push(topic)
      continue
    }
    if (at === end) return malformed('subscription options are missing')
    const subscription = requestedSubscription(topic, bytes[at++] as number, version)
    if ('detail' in subscription) return subscription
    subscriptions.push(subscription)
  }
  return type === packetType.unsubscribe
    ? { cmd: 'unsubscribe', messageId, unsubscriptions }
    : { cmd: 'subscribe', messageId, subscriptions, subscriptionIdentifier, properties }
}

/** Decodes a subscription options byte. MQTT 3.1 leaves the bits above the QoS undefined. */
function requestedSubscription(
  topic: string,
  options: number,
  version: ProtocolVersion,
): RequestedSubscription | PacketFault {
  const reserved = version === 5 ? 0xc0 : version === 4 ? 0xfc : 0
  if ((options & reserved) !== 0) return malformed('reserved subscription option bits are set') // [MQTT-3.8.3-5]
  const qos = options & 3
  const [nl, rap, rh] = version === 5 ? [(options & 4) !== 0, (options & 8) !== 0, options >> 4] : NO_OPTIONS
  if (qos === 3 || rh === 3) return protocolError('QoS or Retain Handling 3') // section 3.8.3.1
  return { topic, qos: qos as QoS, nl, rap, rh }
}

const NO_OPTIONS = [false, false, 0] as const

/** The body is empty, a reason code, or a reason code and properties. */
function decodeDisconnect(
  bytes: Uint8Array,
  bodyStart: number,
  end: number,
  version: ProtocolVersion,
): DisconnectPacket | PacketFault {
  if (version < 5 && bodyStart !== end) return malformed('DISCONNECT with a body requires MQTT 5')
  const reasonCode = bodyStart === end ? 0 : (bytes[bodyStart] as number)
  if (!DISCONNECT_CODES.has(reasonCode)) return protocolError('DISCONNECT with an unknown reason code') // [MQTT-3.14.2-1]
  let sessionExpirySeconds: number | undefined
  const fault = walkLast(bytes, bodyStart + 1, end, packetType.disconnect, (id, valueStart) => {
    if (id === property.sessionExpiryInterval) sessionExpirySeconds = uint32(bytes, valueStart)
  })
  return fault ?? { cmd: 'disconnect', reasonCode, sessionExpirySeconds }
}

function decodeAuth(bytes: Uint8Array, bodyStart: number, end: number): AuthPacket | PacketFault {
  const reasonCode = bodyStart === end ? 0 : (bytes[bodyStart] as number)
  let authenticationMethod: string | undefined
  let authenticationData: Uint8Array | undefined
  const fault = walkLast(bytes, bodyStart + 1, end, packetType.auth, (id, valueStart, valueEnd) => {
    if (id === property.authenticationMethod)
      authenticationMethod = decodeUtf8(bytes, valueStart + 2, valueEnd)
    else if (id === property.authenticationData)
      authenticationData = new Uint8Array(bytes.subarray(valueStart + 2, valueEnd))
  })
  return fault ?? { cmd: 'auth', reasonCode, authenticationMethod, authenticationData }
}

/** Walks the optional property block at `at`, which must end the packet. */
function walkLast(
  bytes: Uint8Array,
  at: number,
  end: number,
  type: number,
  visit: (id: number, valueStart: number, valueEnd: number) => void,
): PacketFault | undefined {
  if (at >= end) return undefined
  const block = propertyBlock(bytes, at, end)
  if (block === undefined || block.end !== end) return malformed('invalid property length')
  return walkProperties(bytes, block.start, end, type, (id, _bytes, _start, valueStart, valueEnd) =>
    visit(id, valueStart, valueEnd),
  )
}

const NO_PROPERTIES = new Uint8Array(0)

/** DISCONNECT reason codes (MQTT 5 table 3-10). Server-only codes are accepted from clients too. */
const DISCONNECT_CODES: ReadonlySet<number> = new Set([
  0x00, 0x04, 0x80, 0x81, 0x82, 0x83, 0x87, 0x89, 0x8b, 0x8d, 0x8e, 0x8f, 0x90, 0x93, 0x94, 0x95, 0x96, 0x97,
  0x98, 0x99, 0x9a, 0x9b, 0x9c, 0x9d, 0x9e, 0x9f, 0xa0, 0xa1, 0xa2,
])

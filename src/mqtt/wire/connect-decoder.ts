/**
 * Decodes CONNECT in a single strict pass, which keeps the cost low when many clients connect at once.
 *
 * Invariant: a returned packet was complete and well-formed, with no trailing bytes. It does not reference the input,
 * except that `password` is a view if the input is a Buffer.
 */
import type { QoS } from '../../../core/qos.ts'
import { topicNameFault } from '../../../core/topic.ts'
import { malformed, reason } from '../reason-codes.ts'
import { packetType, type PacketFault, type ProtocolVersion } from './packet-types.ts'
import {
  LINK_PROPERTY,
  prefixedEnd,
  property,
  stringEnd,
  forwardedProperties,
  uint16,
  uint32,
  userPropertiesNamed,
  walkPropertyBlock,
  WILL_PROPERTIES,
} from './properties.ts'
import { asBuffer, decodeUtf8 } from './utf8.ts'

/** The MQTT 5 properties of CONNECT. Absent ones have their default values from the specification. */
interface ConnectProperties {
  readonly sessionExpirySeconds: number
  readonly receiveMaximum: number | undefined
  /** The client's Maximum Packet Size; Infinity means no limit. */
  readonly packetBytesMax: number
  readonly topicAliasMax: number
  readonly wantsResponseInformation: boolean
  readonly authenticationMethod: string | undefined
  readonly authenticationData: Uint8Array | undefined
  /** The value of the `LINK_PROPERTY` user property, which a cluster link sends when it connects. */
  readonly link?: string
}

export interface ConnectPacket extends ConnectProperties {
  readonly version: ProtocolVersion
  /** True if the client set Mosquitto's bridge flag. MQTT 5 bridges use subscription options instead. */
  readonly isBridge: boolean
  /** Empty if the client asks the server to assign a client id. */
  readonly clientId: string
  /** Called Clean Session in 3.1.1. */
  readonly cleanStart: boolean
  readonly keepAliveSeconds: number
  readonly username: string | undefined
  readonly password: Uint8Array | undefined
  readonly will: ConnectWill | undefined
}

export interface ConnectWill {
  readonly topic: string
  readonly payload: Uint8Array
  readonly qos: QoS
  readonly retain: boolean
  readonly delaySeconds: number
  /** Undefined if the message never expires. */
  readonly messageExpirySeconds: number | undefined
  /** The encoded properties forwarded with the message, in their original order [MQTT-3.1.3-10]; undefined if none. */
  readonly properties: Uint8Array | undefined
}

/** Bridge flag in the protocol level byte. */
const BRIDGE = 0x80
const USERNAME = 0x80
const PASSWORD = 0x40
const WILL_RETAIN = 0x20
const WILL_QOS = 0x18
const WILL = 0x04
const CLEAN_START = 0x02
const RESERVED = 0x01

/** Decodes a packet whose variable header begins at `bodyStart`. */
export function decodeConnect(
  bytes: Uint8Array,
  bodyStart: number,
  end: number,
): ConnectPacket | PacketFault {
  let at = stringEnd(bytes, bodyStart, end)
  if (at === -1 || at + 4 > end) return malformed('CONNECT is truncated')
  const version = versionOf(bytes, bodyStart, at)
  if (version === undefined) {
    // [MQTT-3.1.2-1] [MQTT-3.1.2-2]
    return { reasonCode: reason.unsupportedProtocolVersion, detail: 'protocol is not MQTT 3.1, 3.1.1 or 5.0' }
  }
  const isBridge = ((bytes[at] as number) & BRIDGE) !== 0
  const flags = bytes[at + 1] as number
  const flagsFault = faultOfFlags(flags, version)
  if (flagsFault !== undefined) return malformed(flagsFault)
  const keepAliveSeconds = uint16(bytes, at + 2)
  at += 4 // level, flags, keep alive
  let properties = NO_PROPERTIES
  if (version === 5) {
    const block = connectProperties(bytes, at, end)
    if ('detail' in block) return block
    at = block.end
    properties = block.properties
  }
  const idStart = at
  at = stringEnd(bytes, at, end)
  if (at === -1) return malformed('malformed client identifier') // [MQTT-3.1.3-4]
  const clientId = decodeUtf8(bytes, idStart + 2, at)
  let will: ConnectWill | undefined
  if ((flags & WILL) !== 0) {
    const decoded = decodeWill(bytes, at, end, flags, version)
    if ('detail' in decoded) return decoded
    at = decoded.end
    will = decoded.will
  }
  let username: string | undefined
  // MQTT 3.1 (section 3.1) allows the packet to end before a user name or password whose flag is set.
  const mayEnd = version === 3
  if ((flags & USERNAME) !== 0 && !(mayEnd && at === end)) {
    const nameStart = at
    at = stringEnd(bytes, at, end)
    if (at === -1) return malformed('malformed user name') // [MQTT-3.1.3-12]
    username = decodeUtf8(bytes, nameStart + 2, at)
  }
  let password: Uint8Array | undefined
  if ((flags & PASSWORD) !== 0 && !(mayEnd && at === end)) {
    const passwordStart = at
    at = prefixedEnd(bytes, at, end)
    if (at === -1) return malformed('malformed password')
    password = bytes.slice(passwordStart + 2, at)
  }
  if (at !== end) return malformed('trailing bytes in CONNECT')
  const cleanStart = (flags & CLEAN_START) !== 0
  return {
    version,
    isBridge,
    clientId,
    cleanStart,
    keepAliveSeconds,
    username,
    password,
    will,
    ...properties,
  }
}

/** Returns the protocol version of a possibly partial CONNECT in [`start`, `end`), or undefined if unrecognized. */
export function versionOfConnect(bytes: Uint8Array, start: number, end: number): ProtocolVersion | undefined {
  let bodyStart = start + 1
  while (bodyStart < end && (bytes[bodyStart] as number) >= 0x80) bodyStart++
  const at = stringEnd(bytes, ++bodyStart, end)
  return at === -1 || at === end ? undefined : versionOf(bytes, bodyStart, at)
}

function versionOf(bytes: Uint8Array, bodyStart: number, at: number): ProtocolVersion | undefined {
  const level = bytes[at] as number
  const name = asBuffer(bytes).toString('latin1', bodyStart + 2, at)
  if (name === 'MQTT') return level === 5 ? 5 : (level & ~BRIDGE) === 4 ? 4 : undefined
  return name === 'MQIsdp' && (level & ~BRIDGE) === 3 ? 3 : undefined
}

function faultOfFlags(flags: number, version: ProtocolVersion): string | undefined {
  const hasWill = (flags & WILL) !== 0
  // MQTT 3.1 leaves the lowest bit undefined, and ignores the will QoS and retain flags if there is no will.
  if (version > 3) {
    if ((flags & RESERVED) !== 0) return 'reserved CONNECT flag is set' // [MQTT-3.1.2-3]
    if (!hasWill && (flags & (WILL_QOS | WILL_RETAIN)) !== 0) return 'will flags without a will'
  }
  if (hasWill && (flags & WILL_QOS) === WILL_QOS) return 'will QoS 3' // [MQTT-3.1.2-12]
  if (version < 5 && (flags & PASSWORD) !== 0 && (flags & USERNAME) === 0) {
    return 'password without username' // [MQTT-3.1.2-22] of 3.1.1
  }
  return undefined
}

const NO_PROPERTIES: ConnectProperties = {
  sessionExpirySeconds: 0,
  receiveMaximum: undefined,
  packetBytesMax: Infinity,
  topicAliasMax: 0,
  wantsResponseInformation: false,
  authenticationMethod: undefined,
  authenticationData: undefined,
}

/** Decodes the property block at `at` and returns it with its end offset. */
function connectProperties(
  bytes: Uint8Array,
  at: number,
  end: number,
): { readonly properties: ConnectProperties; readonly end: number } | PacketFault {
  if (at < end && bytes[at] === 0) return { properties: NO_PROPERTIES, end: at + 1 }
  const properties: { -readonly [K in keyof ConnectProperties]: ConnectProperties[K] } = { ...NO_PROPERTIES }
  const block = walkPropertyBlock(
    bytes,
    at,
    end,
    packetType.connect,
    (id, _bytes, start, valueStart, valueEnd) => {
      switch (id) {
        case property.sessionExpiryInterval:
          properties.sessionExpirySeconds = uint32(bytes, valueStart)
          break
        case property.receiveMaximum:
          properties.receiveMaximum = uint16(bytes, valueStart)
          break
        case property.maximumPacketSize:
          properties.packetBytesMax = uint32(bytes, valueStart)
          break
        case property.topicAliasMaximum:
          properties.topicAliasMax = uint16(bytes, valueStart)
          break
        case property.requestResponseInformation:
          properties.wantsResponseInformation = bytes[valueStart] === 1
          break
        case property.authenticationMethod:
          properties.authenticationMethod = decodeUtf8(bytes, valueStart + 2, valueEnd)
          break
        case property.authenticationData:
          properties.authenticationData = copy(bytes, valueStart + 2, valueEnd)
          break
        case property.userProperty: {
          const [link] = userPropertiesNamed(
            LINK_PROPERTY,
            bytes.subarray(start, valueEnd),
            packetType.connect,
          )
          if (link !== undefined) properties.link = link
        }
      }
    },
  )
  return 'detail' in block ? block : { properties, end: block.end }
}

/** Decodes the will at `start` and returns it with its end offset. */
function decodeWill(
  bytes: Uint8Array,
  start: number,
  end: number,
  flags: number,
  version: ProtocolVersion,
): { readonly will: ConnectWill; readonly end: number } | PacketFault {
  let at = start
  let delaySeconds = 0
  let messageExpirySeconds: number | undefined
  let properties: Uint8Array | undefined
  if (version === 5) {
    const block = walkPropertyBlock(bytes, at, end, WILL_PROPERTIES, (id, _bytes, _start, valueStart) => {
      if (id === property.willDelayInterval) delaySeconds = uint32(bytes, valueStart)
      else if (id === property.messageExpiryInterval) messageExpirySeconds = uint32(bytes, valueStart)
    })
    if ('detail' in block) return block
    properties = forwardedProperties(bytes, block.start, block.end, WILL_PROPERTIES)
    at = block.end
  }
  const topicEnd = stringEnd(bytes, at, end)
  if (topicEnd === -1) return malformed('malformed will topic') // [MQTT-3.1.3-11]
  const topic = decodeUtf8(bytes, at + 2, topicEnd)
  const topicFault = topicNameFault(topic, Infinity)
  if (topicFault !== undefined) return malformed(`will topic ${topicFault}`) // [MQTT-4.7.3-1] [MQTT-4.7.0-1]
  const payloadEnd = prefixedEnd(bytes, topicEnd, end)
  if (payloadEnd === -1) return malformed('malformed will payload')
  const will = {
    topic,
    payload: copy(bytes, topicEnd + 2, payloadEnd),
    qos: ((flags & WILL_QOS) >> 3) as QoS,
    retain: (flags & WILL_RETAIN) !== 0,
    delaySeconds,
    messageExpirySeconds,
    properties,
  }
  return { will, end: payloadEnd }
}

function copy(bytes: Uint8Array, start: number, end: number): Uint8Array {
  return new Uint8Array(bytes.subarray(start, end))
}

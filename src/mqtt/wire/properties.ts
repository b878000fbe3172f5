/**
 * Wire format of MQTT 5 properties (section 2.2.2.2): identifiers, types and the packets that allow them.
 *
 * One table-driven walk validates the properties of any packet type that a client may send, and passes them to a visitor. Invariant:
 * after a successful walk, all lengths are in bounds, all strings are valid UTF-8, and only user properties repeat.
 */
import { malformed, protocolError } from '../reason-codes.ts'
import { packetType, type PacketFault } from './packet-types.ts'
import { decodeUtf8, isMqttString } from './utf8.ts'

export const property = {
  payloadFormatIndicator: 0x01,
  messageExpiryInterval: 0x02,
  contentType: 0x03,
  responseTopic: 0x08,
  correlationData: 0x09,
  subscriptionIdentifier: 0x0b,
  sessionExpiryInterval: 0x11,
  authenticationMethod: 0x15,
  authenticationData: 0x16,
  requestProblemInformation: 0x17,
  willDelayInterval: 0x18,
  requestResponseInformation: 0x19,
  reasonString: 0x1f,
  receiveMaximum: 0x21,
  topicAliasMaximum: 0x22,
  topicAlias: 0x23,
  userProperty: 0x26,
  maximumPacketSize: 0x27,
} as const

/** Name of the user property that cluster links use (src/mqtt/bridges/link-protocol.ts). */
export const LINK_PROPERTY = 'grapevine-link'

/** Pseudo packet type for will properties. */
export const WILL_PROPERTIES = 0

type ValueType = 'flag' | 'uint16' | 'uint32' | 'varint' | 'string' | 'binary' | 'pair'

interface PropertyRule {
  readonly type: ValueType
  /** Bit n is set if the property is allowed in packet type n (bit 0: will). */
  readonly packets: number
  /** True if `walkProperties` rejects the value 0 as a protocol error. */
  readonly positive: boolean
}

function rule(type: ValueType, packets: readonly number[], positive = false): PropertyRule {
  return { type, packets: packets.reduce((mask, packet) => mask | (1 << packet), 0), positive }
}

const { connect, publish, puback, pubrec, pubrel, pubcomp, subscribe, disconnect, auth } = packetType

/** The properties that a client may send, by identifier (MQTT 5 table 2-4). */
const rules = new Array<PropertyRule | undefined>(0x2b).fill(undefined)
rules[property.payloadFormatIndicator] = rule('flag', [publish, WILL_PROPERTIES])
rules[property.messageExpiryInterval] = rule('uint32', [publish, WILL_PROPERTIES])
rules[property.contentType] = rule('string', [publish, WILL_PROPERTIES])
rules[property.responseTopic] = rule('string', [publish, WILL_PROPERTIES])
rules[property.correlationData] = rule('binary', [publish, WILL_PROPERTIES])
rules[property.subscriptionIdentifier] = rule('varint', [subscribe], true)
rules[property.sessionExpiryInterval] = rule('uint32', [connect, disconnect])
rules[property.authenticationMethod] = rule('string', [connect, auth])
rules[property.authenticationData] = rule('binary', [connect, auth])
rules[property.requestProblemInformation] = rule('flag', [connect])
rules[property.willDelayInterval] = rule('uint32', [WILL_PROPERTIES])
rules[property.requestResponseInformation] = rule('flag', [connect])
rules[property.reasonString] = rule('string', [puback, pubrec, pubrel, pubcomp, disconnect, auth])
rules[property.receiveMaximum] = rule('uint16', [connect], true)
rules[property.topicAliasMaximum] = rule('uint16', [connect])
rules[property.topicAlias] = rule('uint16', [publish])
rules[property.userProperty] = rule('pair', [WILL_PROPERTIES, ...Object.values(packetType)])
rules[property.maximumPacketSize] = rule('uint32', [connect], true)

export function encodeUserProperty(name: string, value: string): Uint8Array {
  const texts = [name, value].map(text => Buffer.from(text))
  const bytes = Buffer.alloc(1 + texts.reduce((sum, text) => sum + 2 + text.length, 0))
  bytes[0] = property.userProperty
  let at = 1
  for (const text of texts) {
    bytes.writeUInt16BE(text.length, at)
    text.copy(bytes, at + 2)
    at += 2 + text.length
  }
  return bytes
}

/** Returns `properties` followed by these user properties. Throws if a name or value is not a valid MQTT string. */
export function withUserProperties(
  properties: Uint8Array | undefined,
  pairs: readonly (readonly [name: string, value: string])[],
): Uint8Array {
  let at = properties?.length ?? 0
  let byteCount = at
  for (const [name, value] of pairs) byteCount += 5 + Buffer.byteLength(name) + Buffer.byteLength(value)
  const bytes = Buffer.allocUnsafe(byteCount)
  if (properties !== undefined) bytes.set(properties)
  for (const pair of pairs) {
    bytes[at++] = property.userProperty
    for (const text of pair) {
      const length = bytes.write(text, at + 2)
      if (length > 0xffff || text.includes('\0'))
        throw new Error('a user property exceeds 65,535 bytes or contains U+0000')
      at = bytes.writeUInt16BE(length, at) + length
    }
  }
  return bytes
}

/** Called for each property with the offset of its identifier and the range of its value. */
export type PropertyVisitor = (
  id: number,
  bytes: Uint8Array,
  start: number,
  valueStart: number,
  valueEnd: number,
) => void

/**
 * Reads the variable byte integer at `at` and returns [value, end offset]. Returns undefined if it is malformed,
 * truncated or not minimally encoded [MQTT-1.5.5-1].
 */
export function readVarint(
  bytes: Uint8Array,
  at: number,
  end: number,
): readonly [number, number] | undefined {
  let value = 0
  let scale = 1
  for (let i = at; i < Math.min(end, at + 4); i++) {
    const byte = bytes[i] as number
    value += (byte & 0x7f) * scale
    if (byte < 0x80) return byte === 0 && i > at ? undefined : [value, i + 1]
    scale *= 128
  }
  return undefined
}

/** Writes a variable byte integer at `at`, and returns its end offset. */
export function writeVarint(bytes: Uint8Array, at: number, value: number): number {
  let rest = value
  let offset = at
  while (rest >= 128) {
    bytes[offset++] = (rest & 0x7f) | 0x80
    rest >>>= 7
  }
  bytes[offset++] = rest
  return offset
}

/** The range of a packet's properties, without their length prefix. */
interface PropertyBlock {
  readonly start: number
  readonly end: number
}

/** Returns the range of the properties whose length prefix is at `at`; undefined if malformed or past `end`. */
export function propertyBlock(bytes: Uint8Array, at: number, end: number): PropertyBlock | undefined {
  const length = readVarint(bytes, at, end)
  if (length === undefined || length[1] + length[0] > end) return undefined
  return { start: length[1], end: length[1] + length[0] }
}

/** Like `walkProperties`, for the properties whose length prefix is at `at`. Returns their range if they are valid. */
export function walkPropertyBlock(
  bytes: Uint8Array,
  at: number,
  end: number,
  packet: number,
  visit: PropertyVisitor,
): PropertyBlock | PacketFault {
  const block = propertyBlock(bytes, at, end)
  if (block === undefined) return malformed('invalid property length')
  return walkProperties(bytes, block.start, block.end, packet, visit) ?? block
}

/**
 * Validates the properties in [`start`, `end`), without the length prefix, for packet type `packet`. For `isStrict`, see `isMqttString`.
 */
export function walkProperties(
  bytes: Uint8Array,
  start: number,
  end: number,
  packet: number,
  visit?: PropertyVisitor,
  isStrict = false,
): PacketFault | undefined {
  let at = start
  let seenLow = 0 // identifiers below 32
  let seenHigh = 0 // identifiers from 32
  while (at < end) {
    const id = bytes[at] as number
    const found = rules[id]
    if (found === undefined) return malformed(`unknown property 0x${id.toString(16)}`)
    if ((found.packets & (1 << packet)) === 0)
      return malformed(`property 0x${id.toString(16)} is not allowed in this packet`) // section 2.2.2.2
    if (id !== property.userProperty) {
      const bit = 1 << (id & 31)
      const seen = id < 32 ? seenLow : seenHigh
      if ((seen & bit) !== 0) return protocolError(`property 0x${id.toString(16)} appears twice`)
      if (id < 32) seenLow |= bit
      else seenHigh |= bit
    }
    const valueEnd = valueEndOf(bytes, at + 1, end, found.type, isStrict)
    if (valueEnd === -1) return malformed(`property 0x${id.toString(16)} is malformed`)
    if (found.positive && isZero(bytes, at + 1, valueEnd)) {
      return protocolError(`property 0x${id.toString(16)} may not be 0`)
    }
    if (found.type === 'flag' && (bytes[at + 1] as number) > 1) {
      return protocolError(`property 0x${id.toString(16)} must be 0 or 1`)
    }
    if (id === property.responseTopic) {
      if (valueEnd === at + 3) return malformed('response topic is empty') // [MQTT-4.7.3-1]
      if (hasWildcardByte(bytes, at + 3, valueEnd)) return protocolError('response topic with a wildcard') // [MQTT-3.3.2-14]
    }
    visit?.(id, bytes, at, at + 1, valueEnd)
    at = valueEnd
  }
  return undefined
}

/**
 * Returns a copy of the validated properties without Message Expiry Interval, Topic Alias and Will Delay Interval,
 * which are not forwarded verbatim. Returns undefined if no property remains.
 */
export function forwardedProperties(
  bytes: Uint8Array,
  start: number,
  end: number,
  packet: number,
): Uint8Array | undefined {
  const kept = new Uint8Array(end - start)
  let length = 0
  walkProperties(bytes, start, end, packet, (id, _bytes, propertyStart, _valueStart, valueEnd) => {
    if (LOCAL_PROPERTIES.has(id)) return
    kept.set(bytes.subarray(propertyStart, valueEnd), length)
    length += valueEnd - propertyStart
  })
  return length === 0 ? undefined : kept.slice(0, length)
}

const LOCAL_PROPERTIES: ReadonlySet<number> = new Set([
  property.messageExpiryInterval,
  property.topicAlias,
  property.willDelayInterval,
])

/** Returns, in order, the values of the user properties with this name. `properties` must have been validated. */
export function userPropertiesNamed(name: string, properties: Uint8Array, packet: number): readonly string[] {
  const values: string[] = []
  walkProperties(properties, 0, properties.length, packet, (id, bytes, _start, valueStart, valueEnd) => {
    if (id !== property.userProperty) return
    const nameEnd = valueStart + 2 + uint16(bytes, valueStart)
    if (decodeUtf8(bytes, valueStart + 2, nameEnd) === name)
      values.push(decodeUtf8(bytes, nameEnd + 2, valueEnd))
  })
  return values
}

/** Returns a message's validated `properties` without the user properties of this name, or without those whose value `isRemoved`. */
export function withoutUserProperty(
  name: string,
  properties: Uint8Array,
  isRemoved?: (value: string) => boolean,
): Uint8Array {
  const kept: Uint8Array[] = []
  let from = 0
  walkProperties(
    properties,
    0,
    properties.length,
    packetType.publish,
    (id, bytes, start, valueStart, end) => {
      if (id !== property.userProperty) return
      const nameEnd = valueStart + 2 + uint16(bytes, valueStart)
      if (decodeUtf8(bytes, valueStart + 2, nameEnd) !== name) return
      if (isRemoved?.(decodeUtf8(bytes, nameEnd + 2, end)) === false) return
      kept.push(bytes.subarray(from, start))
      from = end
    },
  )
  return from === 0 ? properties : Buffer.concat([...kept, properties.subarray(from)])
}

function hasWildcardByte(bytes: Uint8Array, start: number, end: number): boolean {
  for (let i = start; i < end; i++) if (bytes[i] === 0x2b || bytes[i] === 0x23) return true
  return false
}

function isZero(bytes: Uint8Array, start: number, end: number): boolean {
  for (let i = start; i < end; i++) if (bytes[i] !== 0) return false
  return true
}

/** Returns the end offset of the value at `at`, or -1 if it is malformed or extends past `end`. */
function valueEndOf(bytes: Uint8Array, at: number, end: number, type: ValueType, isStrict: boolean): number {
  switch (type) {
    case 'flag':
      return at + 1 <= end ? at + 1 : -1
    case 'uint16':
      return at + 2 <= end ? at + 2 : -1
    case 'uint32':
      return at + 4 <= end ? at + 4 : -1
    case 'varint':
      return readVarint(bytes, at, end)?.[1] ?? -1
    case 'binary':
      return prefixedEnd(bytes, at, end)
    case 'string':
      return stringEnd(bytes, at, end, isStrict)
    case 'pair': {
      const nameEnd = stringEnd(bytes, at, end, isStrict)
      return nameEnd === -1 ? -1 : stringEnd(bytes, nameEnd, end, isStrict)
    }
  }
}

/** Returns the end offset of the field with a two-byte length prefix at `at`, or -1 if it extends past `end`. */
export function prefixedEnd(bytes: Uint8Array, at: number, end: number): number {
  if (at + 2 > end) return -1
  const valueEnd = at + 2 + uint16(bytes, at)
  return valueEnd <= end ? valueEnd : -1
}

/** Like `prefixedEnd`, but the content must also be a valid MQTT UTF-8 string. */
export function stringEnd(bytes: Uint8Array, at: number, end: number, isStrict = false): number {
  const valueEnd = prefixedEnd(bytes, at, end)
  return valueEnd !== -1 && isMqttString(bytes, at + 2, valueEnd, isStrict) ? valueEnd : -1
}

export function uint16(bytes: Uint8Array, at: number): number {
  return ((bytes[at] as number) << 8) | (bytes[at + 1] as number)
}

export function uint32(bytes: Uint8Array, at: number): number {
  return uint16(bytes, at) * 0x1_0000 + uint16(bytes, at + 2)
}

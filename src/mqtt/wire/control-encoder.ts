import { type IConnackPacket, type Packet, generate, writeToStream } from 'mqtt-packet'
import { varintBytes } from '../../../core/publication.ts'
import { connectReturnCode, reason } from '../reason-codes.ts'
import { writeVarint } from './properties.ts'
import { asBuffer } from './utf8.ts'
import { packetType, type PacketFault, type ProtocolVersion } from './packet-types.ts'

/** Turns off mqtt-packet's process-wide cache of all 65,536 two-byte numbers, which uses several megabytes of memory. */
export function disableNumberCache(): void {
  writeToStream.cacheNumbers = false
}

/** The fault when a mandatory response exceeds the client's Maximum Packet Size. */
export const responseTooLarge: PacketFault = {
  reasonCode: reason.packetTooLarge,
  detail: 'the response exceeds the Maximum Packet Size of the client',
}

type ConnackProperties = NonNullable<IConnackPacket['properties']>

function encode(packet: Packet, version: ProtocolVersion): Uint8Array {
  return generate(packet, { protocolVersion: version })
}

/**
 * Encodes the first variant that fits in `bytesMax`, or else the last. An optional property, such as the Reason String
 * [MQTT-3.2.2-19] [MQTT-3.14.2-3], must not push a packet over the client's Maximum Packet Size.
 */
export function encodeWithin<T>(
  bytesMax: number,
  variants: readonly [T, ...T[]],
  encodeVariant: (variant: T) => Uint8Array,
): Uint8Array {
  const [first, ...others] = variants
  let bytes = encodeVariant(first)
  for (const variant of others) {
    if (bytes.length <= bytesMax) break
    bytes = encodeVariant(variant)
  }
  return bytes
}

/** Encodes a refusing CONNACK. In MQTT 5 it carries `properties` and `detail`, as far as they fit in the client's Maximum Packet Size. */
export function encodeRefusal(
  { version, packetBytesMax }: { readonly version: ProtocolVersion; readonly packetBytesMax: number },
  reasonCode: number,
  detail: string,
  properties: ConnackProperties = {},
): Uint8Array {
  return encodeWithin(packetBytesMax, [{ ...properties, reasonString: detail }, properties, {}], variant =>
    encodeConnack(version, reasonCode, false, variant),
  )
}

/** Encodes the CONNACK for a faulty CONNECT. MQTT 3 gets none [MQTT-3.1.4-1], except for a size or memory limit. */
export function encodeFaultConnack(
  version: ProtocolVersion,
  { reasonCode }: PacketFault,
): Uint8Array | undefined {
  const isValidConnect = reasonCode === reason.packetTooLarge || reasonCode === reason.serverBusy
  return version === 5 || isValidConnect ? encodeConnack(version, reasonCode, false, {}) : undefined
}

/** `reasonCode` is an MQTT 5 code; MQTT 3 clients get the closest return code. */
export function encodeConnack(
  version: ProtocolVersion,
  reasonCode: number,
  sessionPresent: boolean,
  properties: ConnackProperties,
): Uint8Array {
  if (version === 5) return encode({ cmd: 'connack', reasonCode, sessionPresent, properties }, 5)
  // MQTT 3.1 has no Session Present flag; the byte is reserved.
  const present = version === 4 && sessionPresent
  return encode(
    { cmd: 'connack', returnCode: connectReturnCode(reasonCode), sessionPresent: present },
    version,
  )
}

/** Returns the size of an MQTT 5 SUBACK or UNSUBACK for this many filters. */
export function subackBytes(filterCount: number): number {
  return packetBytes(bodyBytes(5, filterCount))
}

/** `codes` has one reason code per filter, in SUBSCRIBE order [MQTT-3.8.4-6]. */
export function encodeSuback(
  version: ProtocolVersion,
  packetId: number,
  codes: readonly number[],
): Uint8Array {
  const granted = version === 5 ? codes : codes.map(code => Math.min(code, reason.unspecifiedError))
  return encodeReasonCodes(packetType.suback, version, packetId, granted)
}

export function encodeUnsuback(
  version: ProtocolVersion,
  packetId: number,
  codes: readonly number[],
): Uint8Array {
  return encodeReasonCodes(packetType.unsuback, version, packetId, version === 5 ? codes : [])
}

/** Encodes SUBACK or UNSUBACK without properties. mqtt-packet would allocate a buffer for each field. */
function encodeReasonCodes(
  type: number,
  version: ProtocolVersion,
  packetId: number,
  codes: readonly number[],
): Uint8Array {
  const remainingLength = bodyBytes(version, codes.length)
  const bytes = new Uint8Array(packetBytes(remainingLength))
  bytes[0] = type << 4
  let at = writeVarint(bytes, 1, remainingLength)
  bytes[at++] = packetId >> 8
  bytes[at++] = packetId & 0xff
  if (version === 5) bytes[at++] = 0 // the property length
  for (const code of codes) bytes[at++] = code
  return bytes
}

function bodyBytes(version: ProtocolVersion, codeCount: number): number {
  return 2 + (version === 5 ? 1 : 0) + codeCount
}

function packetBytes(remainingLength: number): number {
  return 1 + varintBytes(remainingLength) + remainingLength
}

/** Encodes a server DISCONNECT (MQTT 5 only), with the reason string and server reference if they fit in `bytesMax`. */
export function encodeDisconnect(
  bytesMax: number,
  reasonCode: number,
  detail: string,
  serverReference: string | undefined,
): Uint8Array {
  const reference: { serverReference?: string } = serverReference === undefined ? {} : { serverReference }
  return encodeWithin(bytesMax, [{ ...reference, reasonString: detail }, reference, {}], properties =>
    encode({ cmd: 'disconnect', reasonCode, properties }, 5),
  )
}

/** Encodes AUTH. Without `data`, the Authentication Data property is omitted. */
export function encodeAuth(
  reasonCode: number,
  authenticationMethod: string,
  data: Uint8Array | undefined,
): Uint8Array {
  const authenticationData = data === undefined ? {} : { authenticationData: asBuffer(data) }
  return encode({ cmd: 'auth', reasonCode, properties: { authenticationMethod, ...authenticationData } }, 5)
}

export const pingresp = new Uint8Array([packetType.pingresp << 4, 0])

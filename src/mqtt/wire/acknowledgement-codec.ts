import { malformed, protocolError, reason } from '../reason-codes.ts'
import { packetType, type PacketFault, type ProtocolVersion } from './packet-types.ts'
import { property, readVarint, uint16, walkProperties, walkPropertyBlock } from './properties.ts'
import { decodeUtf8 } from './utf8.ts'

/**
 * Reads the body of PUBACK, PUBREC, PUBREL or PUBCOMP, which share a layout (MQTT 5 sections 3.4–3.7). Returns the
 * packet identifier in the low 16 bits with the reason code above it, or a fault if the packet is invalid.
 */
export function readAcknowledgement(
  bytes: Uint8Array,
  bodyStart: number,
  end: number,
  version: ProtocolVersion,
  type: number,
): number | PacketFault {
  const length = end - bodyStart
  if (length < 2 || (length > 2 && version < 5)) return malformed('invalid acknowledgement length')
  const packetId = uint16(bytes, bodyStart)
  if (packetId === 0) return malformed('packet identifier 0')
  const reasonCode = length > 2 ? (bytes[bodyStart + 2] as number) : 0
  if (!isAcknowledgementCode(type, reasonCode))
    return protocolError(`acknowledgement with unknown reason code ${reasonCode}`)
  if (length > 3) {
    const block = readVarint(bytes, bodyStart + 3, end)
    if (block === undefined || block[1] + block[0] !== end)
      return malformed('malformed acknowledgement properties')
    const fault = walkProperties(bytes, block[1], end, type)
    if (fault !== undefined) return fault
  }
  return (reasonCode << 16) | packetId
}

/** Returns the Reason String of a packet that `readAcknowledgement` has accepted. */
export function reasonStringOf(
  bytes: Uint8Array,
  bodyStart: number,
  end: number,
  type: number,
): string | undefined {
  let text: string | undefined
  walkPropertyBlock(bytes, bodyStart + 3, end, type, (id, _bytes, _start, valueStart, valueEnd) => {
    if (id === property.reasonString) text = decodeUtf8(bytes, valueStart + 2, valueEnd)
  })
  return text
}

/** True if the type allows this reason code [MQTT-3.4.2-1] [MQTT-3.5.2-1] [MQTT-3.6.2-1] [MQTT-3.7.2-1]. */
export function isAcknowledgementCode(type: number, reasonCode: number): boolean {
  if (reasonCode === reason.success) return true
  if (type === packetType.pubrel || type === packetType.pubcomp)
    return reasonCode === reason.packetIdentifierNotFound
  return PUBLISH_CODES.has(reasonCode)
}

/** Reason codes other than success allowed in PUBACK and PUBREC (MQTT 5 tables 3-4 and 3-5). */
const PUBLISH_CODES: ReadonlySet<number> = new Set([
  reason.noMatchingSubscribers,
  reason.unspecifiedError,
  reason.implementationSpecificError,
  reason.notAuthorized,
  reason.topicNameInvalid,
  reason.packetIdentifierInUse,
  reason.quotaExceeded,
  reason.payloadFormatInvalid,
])

/** Returns the size of an acknowledgement without properties. */
export function acknowledgementBytes(version: ProtocolVersion, reasonCode: number): number {
  return version === 5 && reasonCode !== 0 ? 5 : 4
}

/** Writes an acknowledgement at `at`. Only a non-zero MQTT 5 reason code is written. */
export function writeAcknowledgement(
  bytes: Uint8Array,
  at: number,
  version: ProtocolVersion,
  type: number,
  packetId: number,
  reasonCode: number,
): void {
  const length = acknowledgementBytes(version, reasonCode)
  bytes[at] = (type << 4) | (type === packetType.pubrel ? 2 : 0)
  bytes[at + 1] = length - 2
  bytes[at + 2] = packetId >> 8
  bytes[at + 3] = packetId & 0xff
  if (length === 5) bytes[at + 4] = reasonCode
}

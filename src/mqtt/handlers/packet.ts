import { containsPublish } from '../../../core/contains-publish.ts'
import { malformed, protocolError, reason } from '../reason-codes.ts'
import { isPadded, type PacketFramer, type SinkAction } from '../wire/packet-framer.ts'
import { decodeConnect, versionOfConnect } from '../wire/connect-decoder.ts'
import { decodeControl } from '../wire/control-decoder.ts'
import { pingresp } from '../wire/control-encoder.ts'
import { ANY_PACKET_BYTES, packetType, type PacketFault, type ProtocolVersion } from '../wire/packet-types.ts'
import { handleAcknowledgement } from './acknowledgement.ts'
import { handleAuth } from './auth.ts'
import { handleConnect } from './connect.ts'
import { handleDisconnect } from './disconnect.ts'
import { handlePublish } from './publish.ts'
import { handleSubscribe, handleUnsubscribe } from './subscribe.ts'
import { yieldIfDue } from './turn-limit.ts'
import type { Connection } from './connection.ts'

/** Packet types whose reserved flags are 0010. All others except PUBLISH have 0000 [MQTT-2.1.3-1]. */
const FLAGGED: ReadonlySet<number> = new Set([
  packetType.subscribe,
  packetType.unsubscribe,
  packetType.pubrel,
])

/** Validates the fixed header, [`start`, `bodyStart`), of a packet other than PUBLISH. */
function headerFault(
  bytes: Uint8Array,
  start: number,
  bodyStart: number,
  version: ProtocolVersion,
): PacketFault | undefined {
  const first = bytes[start] as number
  // MQTT 3.1 has no reserved flags (it sets DUP on a resent SUBSCRIBE, for example), so its flags are not checked.
  if (version > 3 && (first & 15) !== (FLAGGED.has(first >> 4) ? 2 : 0))
    return malformed('invalid reserved flags')
  return version === 5 && isPadded(bytes, start, bodyStart) ? paddedLength : undefined
}

const paddedLength = malformed('remaining length is not minimally encoded')

/** Handles a packet, and closes the connection if it has a fault. */
export function handlePacket(
  connection: Connection,
  bytes: Uint8Array,
  start: number,
  bodyStart: number,
  end: number,
): SinkAction {
  const answer = dispatch(connection, bytes, start, bodyStart, end)
  if (answer === 'continue') return yieldIfDue(connection, (bytes[start] as number) >> 4)
  if (typeof answer === 'string') return answer
  connection.fail(answer)
  return 'closed'
}

/** Passes a packet to its handler. To add a packet type, add a file in this folder and a case here. */
function dispatch(
  connection: Connection,
  bytes: Uint8Array,
  start: number,
  bodyStart: number,
  end: number,
): SinkAction | PacketFault {
  const type = (bytes[start] as number) >> 4
  if (type === packetType.publish && connection.state === 'connected') {
    if (connection.version === 5 && isPadded(bytes, start, bodyStart)) return paddedLength
    if (connection.publishGate?.blocksPublish() === true) return 'retry'
    return handlePublish(connection, bytes, start, bodyStart, end)
  }
  if (connection.state === 'authenticating' && type !== packetType.auth && type !== packetType.disconnect) {
    return protocolError('packet sent before authentication completed') // [MQTT-3.1.2-30]
  }
  // The first packet must be CONNECT, and there is only one [MQTT-3.1.0-1] [MQTT-3.1.0-2].
  if ((type === packetType.connect) !== (connection.state === 'new')) {
    return protocolError(type === packetType.connect ? 'second CONNECT' : 'the first packet must be CONNECT')
  }
  if (type === packetType.connect) return receiveConnect(connection, bytes, start, bodyStart, end)
  const fault = headerFault(bytes, start, bodyStart, connection.version)
  if (fault !== undefined) return fault
  switch (type) {
    case packetType.pingreq:
      if (bodyStart !== end) return malformed('invalid PINGREQ length')
      if (connection.backlog?.takeAnsweredPing(bodyStart - start) !== true) connection.send(pingresp) // [MQTT-3.12.4-1]
      return 'continue'
    case packetType.puback:
    case packetType.pubrec:
    case packetType.pubrel:
    case packetType.pubcomp:
      return handleAcknowledgement(connection, type, bytes, bodyStart, end)
  }
  if (type === packetType.disconnect && bodyStart === end) {
    connection.leave(false) // the common case: an empty body, nothing to decode
    return 'closed'
  }
  const packet = decodeControl(type, bytes, bodyStart, end, connection.version)
  if ('detail' in packet) return packet
  switch (packet.cmd) {
    case 'auth':
      return handleAuth(connection, packet)
    case 'subscribe':
      return handleSubscribe(connection, packet)
    case 'unsubscribe':
      return handleUnsubscribe(connection, packet)
    case 'disconnect':
      return handleDisconnect(connection, packet)
  }
}

function receiveConnect(
  connection: Connection,
  bytes: Uint8Array,
  start: number,
  bodyStart: number,
  end: number,
): SinkAction | PacketFault {
  const packet = decodeConnect(bytes, bodyStart, end)
  if ('detail' in packet) {
    connection.version = versionOfConnect(bytes, start, end) ?? connection.version
    if (packet.reasonCode !== reason.unsupportedProtocolVersion) return packet
    connection.refuse(unacceptableProtocol, packet.reasonCode, packet.detail) // [MQTT-3.1.2-2]
    return 'closed'
  }
  connection.version = packet.version
  connection.packetBytesMax = Math.min(packet.packetBytesMax, ANY_PACKET_BYTES)
  const { connectMemory } = connection.services
  const fault =
    headerFault(bytes, start, bodyStart, packet.version) ?? connectMemory.hold(connection, end - start)
  return fault ?? handleConnect(connection, packet, containsPublish(bytes, end))
}

/** A 3.1.1 CONNACK with return code 1, "unacceptable protocol version". */
const unacceptableProtocol = new Uint8Array([packetType.connack << 4, 2, 0, 1])

/**
 * Call after each chunk from a client that is not yet accepted, with the framer's fault, if any. Reserves memory for
 * the incomplete packet and, on a fault, detects the protocol version in which to refuse the client.
 */
export function faultBeforeConnect(
  connection: Connection,
  { incomplete, isPaused }: PacketFramer,
  found: PacketFault | undefined,
): PacketFault | undefined {
  const { connectMemory } = connection.services
  const fault = found ?? (isPaused ? undefined : connectMemory.hold(connection, incomplete.length))
  if (fault === undefined || connection.state !== 'new') return fault
  const version = versionOfConnect(incomplete, 0, incomplete.length)
  if (version === undefined) return { ...fault, reasonCode: reason.malformedPacket } // no CONNACK is sent
  connection.version = version
  return fault
}

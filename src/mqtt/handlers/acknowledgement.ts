import { protocolError, reason } from '../reason-codes.ts'
import type { Session } from '../session/session.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import { readAcknowledgement, reasonStringOf } from '../wire/acknowledgement-codec.ts'
import { packetType, type PacketFault } from '../wire/packet-types.ts'
import type { Connection } from './connection.ts'

/**
 * Handles PUBACK, PUBREC and PUBCOMP for outbound messages, and PUBREL for inbound ones (MQTT 5 section 4.3). They
 * change session state, so they are deferred while the node is suspended.
 */
export function handleAcknowledgement(
  connection: Connection,
  type: number,
  bytes: Uint8Array,
  bodyStart: number,
  end: number,
): SinkAction | PacketFault {
  const read = readAcknowledgement(bytes, bodyStart, end, connection.version, type)
  if (typeof read !== 'number') return read
  const { session } = connection
  if (session === undefined) return 'closed'
  if (!connection.mayAcknowledge) {
    connection.awaitWake()
    return 'retry'
  }
  if (connection.backlog?.takeApplied(type) === true) return 'continue'
  const reasonCode = read >> 16
  const error = reasonCode >= 0x80 ? reasonStringOf(bytes, bodyStart, end, type) : undefined
  return applyAcknowledgement(connection, session, type, read & 0xffff, reasonCode, error) ?? 'continue'
}

/** Advances the exchange that the acknowledgement belongs to. A fault leaves the session unchanged. */
export function applyAcknowledgement(
  connection: Connection,
  session: Session,
  type: number,
  packetId: number,
  reasonCode: number,
  error?: string,
): PacketFault | undefined {
  const { success, packetIdentifierNotFound } = reason
  if (type !== packetType.pubrel) connection.unresponsiveMs = 0
  switch (type) {
    case packetType.puback:
      session.noteResponse(packetId, 1, reasonCode)
      if (
        session.queueDeliveries?.answered(packetId, reasonCode, error) !== true &&
        !session.acknowledge(packetId, 1)
      )
        return unexpectedAcknowledgement('PUBACK')
      break
    case packetType.pubrec:
      session.noteResponse(packetId, 2, reasonCode)
      if (reasonCode >= 0x80) {
        // The client rejected the message [MQTT-4.4.0-2].
        if (!session.acknowledge(packetId, 2)) return unexpectedAcknowledgement('PUBREC')
      } else {
        const isKnown = session.release(packetId)
        if (isKnown === undefined) return unexpectedAcknowledgement('PUBREC')
        connection.sendRelease(packetId, isKnown ? success : packetIdentifierNotFound) // [MQTT-4.3.3-4]
      }
      break
    case packetType.pubcomp:
      if (!session.complete(packetId)) return unexpectedAcknowledgement('PUBCOMP')
      break
    case packetType.pubrel: {
      const isKnown = session.publications.releaseReceived(packetId)
      connection.openReceives?.delete(packetId)
      const slot = connection.openSlot(packetType.pubcomp, packetId) // [MQTT-4.3.3-11]
      slot.reasonCode = isKnown ? success : packetIdentifierNotFound
      // Wait for the commit: if crash recovery restored the packet id, its next use would look like a duplicate.
      if (isKnown && session.isJournaled) slot.requireCommitted(connection.services.journal.appended)
      connection.scheduleFlush()
      break
    }
  }
  session.queueDeliveries?.sendWaiting()
  connection.continueSending()
  return undefined
}

/** Returns a fault that closes the connection ([MQTT-4.13.1-1]; [MQTT-4.8.0-1] of 3.1.1). The exchange continues if the session resumes. */
function unexpectedAcknowledgement(name: string): PacketFault {
  return protocolError(`${name} for a message that expects a different acknowledgement`)
}

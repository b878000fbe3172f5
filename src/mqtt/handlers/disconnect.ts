import { protocolError, reason } from '../reason-codes.ts'
import type { DisconnectPacket } from '../wire/control-decoder.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import type { Connection } from './connection.ts'

/** Handles DISCONNECT. The will is discarded only on a normal disconnection [MQTT-3.14.4-3]. */
export function handleDisconnect(connection: Connection, packet: DisconnectPacket): SinkAction | PacketFault {
  const { session } = connection
  const expiry = packet.sessionExpirySeconds
  if (expiry !== undefined && session !== undefined) {
    if (session.expiryIntervalSeconds === 0 && expiry > 0) {
      // A session with expiry 0 cannot be made persistent at DISCONNECT (MQTT 5 section 3.14.2.2.2).
      return protocolError('session expiry raised from 0 in DISCONNECT')
    }
    connection.services.sessions.changeExpiry(session, expiry)
  }
  connection.leave(packet.reasonCode !== reason.normalDisconnection)
  return 'closed'
}

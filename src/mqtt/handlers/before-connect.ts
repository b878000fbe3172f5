import { reason } from '../reason-codes.ts'
import { versionOfConnect } from '../wire/connect-decoder.ts'
import type { PacketFramer } from '../wire/packet-framer.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import type { ClientIdentity, Closable, ConnectionState } from '../connection/connection-roles.ts'
import type { ConnectionServices } from '../connection/connection-services.ts'

interface NewConnection extends ClientIdentity, Closable {
  readonly state: ConnectionState
  readonly services: Pick<ConnectionServices, 'connectMemory'>
}

/**
 * Call after each chunk from a client that is not yet accepted, with the framer's fault, if any. Reserves memory for
 * the incomplete packet and, on a fault, detects the protocol version in which to refuse the client.
 */
export function faultBeforeConnect(
  connection: NewConnection,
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

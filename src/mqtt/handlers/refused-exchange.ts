import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import { packetType } from '../wire/packet-types.ts'
import type { SessionConnection } from '../connection/connection-roles.ts'
import type { ConnectionServices } from '../connection/connection-services.ts'

interface RefusedConnection extends SessionConnection {
  readonly services: Pick<ConnectionServices, 'journal'>
}

/**
 * Call after `slot` has been given an error code. A PUBREC with an error code ends the QoS 2 exchange, so the next PUBLISH with its packet
 * identifier is a new message [MQTT-4.3.3-9]. MQTT 3 has no error codes: its exchange still ends with PUBREL.
 */
export function endRefusedExchange(connection: RefusedConnection, slot: AcknowledgementSlot): void {
  const { session, services, version } = connection
  if (slot.packetType !== packetType.pubrec || version < 5 || session === undefined) return
  // A peer's refusal can arrive after the connection has closed, when the receipt may belong to a later PUBLISH.
  if (connection.state === 'closed' && session.publications.receipt(slot.packetId)?.acceptance !== slot)
    return
  session.publications.releaseReceived(slot.packetId)
  connection.openReceives?.delete(slot.packetId)
  // Wait for the commit, even of an earlier release: a receipt restored after a crash would make the next message look like a duplicate.
  if (session.isJournaled) slot.requireCommitted(services.journal.appended)
}

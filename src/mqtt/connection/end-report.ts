/** What the operator and the client are told when a connection ends. */
import type { EndCause } from '../../../core/logging/connection-end-log.ts'
import type { Connection } from '../handlers/connection.ts'
import { reason } from '../reason-codes.ts'
import type { ClosingCause } from './connection-roles.ts'

/** Records the end of a connection as a client event and, unless the client sent DISCONNECT, in the log. Call it before closing. */
export function reportEnd(connection: Connection, cause: EndCause | 'left', detail: string): void {
  const { clientId, username = connection.claimedUsername, listener, remote, state, services } = connection
  if (cause !== 'left') services.ended.note(cause, { clientId, user: username, listener, remote, detail })
  if (clientId === undefined) return
  const kind = state !== 'connected' ? 'refused' : cause === 'taken-over' ? 'taken-over' : 'disconnected'
  services.events?.record({
    kind,
    clientId,
    username,
    remote,
    cause,
    detail,
    dropped: connection.droppedCount,
  })
}

/**
 * Applies `mqtt.onUnavailable`: returns true if the connection must close without its refusing CONNACK or its DISCONNECT. MQTT.js stops
 * reconnecting after any refusing CONNACK, and mosquitto_sub also after any DISCONNECT, but both retry after a closed connection.
 */
export function closesSilently(
  { version, link, stream, services }: Connection,
  reasonCode: number,
  { isTemporary = false, serverReference }: ClosingCause,
): boolean {
  if (services.options.onUnavailable === 'refuse') return false
  // Grapevine's own clients always retry. Without a reason code, a cluster link would suspect its in-flight messages of causing the close.
  if (stream.isInProcess === true || link !== undefined) return false
  switch (reasonCode) {
    case reason.serverUnavailable:
    case reason.serverBusy:
    case reason.serverShuttingDown:
    case reason.unspecifiedError: // the authenticate hook failed
      return true
    case reason.useAnotherServer:
    case reason.serverMoved:
      // A client cannot follow a redirect without a Server Reference, which MQTT 3 lacks.
      return version < 5 || serverReference === undefined
    default:
      return isTemporary
  }
}

import type { EndCause } from '../../../core/logging/connection-end-log.ts'
import type { ConnectionServices } from './connection-services.ts'
import type { ClientIdentity, ConnectionState } from './connection-roles.ts'

interface EndingConnection extends ClientIdentity {
  readonly state: ConnectionState
  readonly droppedCount: number
  readonly services: Pick<ConnectionServices, 'ended' | 'events'>
}

/** Records the end of a connection as a client event and, unless the client sent DISCONNECT, in the log. Call it before closing. */
export function reportEnd(connection: EndingConnection, cause: EndCause | 'left', detail: string): void {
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

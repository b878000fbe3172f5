import type { MqttOptions } from '../mqtt-options.ts'
import { reason } from '../reason-codes.ts'
import type { ClosingCause } from './connection-roles.ts'

interface ClosingConnection {
  readonly version: number
  readonly link: object | undefined
  readonly stream: { readonly isInProcess?: boolean | undefined }
  readonly services: { readonly options: Pick<MqttOptions, 'onUnavailable'> }
}

/**
 * Applies `mqtt.onUnavailable`: returns true if the connection must close without its refusing CONNACK or its DISCONNECT. MQTT.js stops
 * reconnecting after any refusing CONNACK, and mosquitto_sub also after any DISCONNECT, but both retry after a closed connection.
 */
export function closesSilently(
  { version, link, stream, services }: ClosingConnection,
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

import { protocolError, reason } from '../reason-codes.ts'
import type { AuthPacket } from '../wire/control-decoder.ts'
import { encodeAuth } from '../wire/control-encoder.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import type { Connection } from './connection.ts'

/** Handles AUTH, which continues an authentication or starts a re-authentication (MQTT 5 section 4.12). */
export function handleAuth(connection: Connection, packet: AuthPacket): SinkAction | PacketFault {
  const { authentication } = connection
  if (authentication === undefined) return protocolError('AUTH without an authentication method in CONNECT') // [MQTT-4.12.0-7]
  const { reasonCode, authenticationMethod, authenticationData: data } = packet
  if (authenticationMethod !== authentication.method.name) {
    return protocolError('AUTH uses a different authentication method than CONNECT') // [MQTT-4.12.0-5] [MQTT-4.12.1-1]
  }
  if (authentication.isInProgress) {
    if (reasonCode !== reason.continueAuthentication)
      return protocolError('AUTH during an exchange must have reason code 0x18') // [MQTT-4.12.0-3]
    return authentication.step(data)
  }
  if (connection.state !== 'connected' || reasonCode !== reason.reAuthenticate) {
    return protocolError('AUTH without an authentication in progress')
  }
  const { username } = authentication
  const method = connection.services.access.policy.methods?.find(({ name }) => name === authenticationMethod)
  if (method !== undefined) authentication.method = method // use the current users, which may have been reloaded
  return authentication.begin(data, {
    onSuccess: (newUsername, finalData, proof) => {
      connection.grant = { ...connection.grant, proof }
      if (newUsername === username)
        connection.send(encodeAuth(reason.success, authenticationMethod, finalData))
      else connection.disconnect(reason.notAuthorized, 're-authentication as another user')
    },
    // [MQTT-4.12.1-2]
    onFailure: (code, detail) => connection.disconnect(code, 're-authentication failed', { inLog: detail }),
  })
}

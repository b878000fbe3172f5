import type { Logger } from '../../../core/ports/logger.ts'
import type { NodeConfig } from '../../config/schema.ts'

const REMEDY = 'run grapevine sessions ID --release, or set auth.bindClientIds to false'

/** Names the sources under which a device's user name can change, so that `auth.bindClientIds` would refuse the device. */
export function logChangingNames({ auth, mqtt }: NodeConfig, hasHook: boolean, logger: Logger): void {
  if (!auth.bindClientIds) return
  const fields = { event: 'auth.changing-names' } as const
  const listeners = [mqtt.tls, ...mqtt.listeners.map(({ tls }) => tls)]
  if (listeners.some(tls => tls?.clientCaFile !== undefined && tls.clientUsername === 'fingerprint'))
    logger.warn(
      `with tls.clientUsername: fingerprint, a renewed certificate is another user, and cannot use the client id of its old session; use cn or san, ${REMEDY}`,
      fields,
    )
  const { secretFile, publicKeyFile, jwks } = auth.jwt
  if (hasHook || (auth.http.url ?? secretFile ?? publicKeyFile ?? jwks) !== undefined)
    logger.info(
      `a session belongs to its user, so a device must keep its user name from one login to the next; if names change, take them from a stable claim or hook result, ${REMEDY}`,
      fields,
    )
}

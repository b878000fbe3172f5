import { resolve } from 'node:path'
import type { AccessHooks } from '../../auth/access-hooks.ts'
import { hasAdminToken, isLoopback } from '../../config/cross-field-rules.ts'
import { givenSources, hasClientListener } from '../../config/listener-rules.ts'
import type { NodeConfig } from '../../config/schema.ts'

/** Returns the file of the node's generated admin token, or undefined if the node needs none. */
export function adminTokenFile(config: NodeConfig, hooks: AccessHooks): string | undefined {
  const { enabled, host, token, operators } = config.admin
  if (!enabled || !isLoopback(host) || token !== undefined || operators.length > 0) return undefined
  if (!hasAdminToken(config) && isOpenToEverybody(config, hooks)) return undefined
  return resolve(config.node.dataDir, 'admin.token')
}

/** True if the node has listeners, and no client needs a login or is restricted on any of them. */
function isOpenToEverybody(config: NodeConfig, hooks: AccessHooks): boolean {
  const { auth, mqtt } = config
  const accessControls = [
    ...Object.values(givenSources(config)),
    ...[mqtt, ...mqtt.listeners].map(({ tls }) => tls?.clientCaFile),
    auth.scram.file,
    auth.aclFile,
    auth.http.authorize.url,
    hooks.authenticate,
    hooks.authorize,
  ]
  const hasMainPort = hasClientListener({ ...config, mqtt: { ...mqtt, listeners: [] } })
  return (
    hasClientListener(config) &&
    (auth.anonymous || !hasMainPort) &&
    mqtt.listeners.every(listener => listener.auth.anonymous ?? auth.anonymous) &&
    accessControls.every(setting => setting === undefined)
  )
}

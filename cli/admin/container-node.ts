import { isIPv6 } from 'node:net'
import { containerStartArguments, defaultConfigFile } from '../container.ts'

/** The address on which a node that listens on all interfaces is reached from its own container. */
const LOOPBACKS: Readonly<Record<string, string>> = { '0.0.0.0': '127.0.0.1', '::': '::1' }

/**
 * Returns the admin URL and token in this container's configuration. Undefined outside a container, and if the configuration is invalid.
 */
export async function containerNode(): Promise<{ url: string; token: string | undefined } | undefined> {
  if (containerStartArguments() === undefined && defaultConfigFile() === undefined) return undefined
  const { configSources } = await import('../config-flags.ts')
  const { resolveConfig } = await import('../../src/config/load-config.ts')
  // The node still runs after a bad edit of its file, and must remain reachable.
  const resolved = await resolveConfig(configSources(undefined, {})).catch(() => undefined)
  if (resolved === undefined) return undefined
  const { host, port, tls, token } = resolved.config.admin
  const scheme = tls.certFile === undefined ? 'http' : 'https'
  const address = LOOPBACKS[host] ?? host
  return { url: `${scheme}://${isIPv6(address) ? `[${address}]` : address}:${port}`, token }
}

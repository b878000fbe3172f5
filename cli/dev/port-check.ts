import { labelOf, listenAddresses } from '../../src/config/listen-addresses.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import { GrapevineError, systemErrorCode } from '../../core/errors.ts'
import { reservePort } from '../../src/workers/reserve-port.ts'
import { shortFlags } from './dev-plan.ts'

/**
 * Throws PORT_IN_USE for the first port that is taken, before any node is started. A port taken after this check is
 * reported by the node itself.
 */
export async function checkPortsFree(nodes: readonly NodeConfig[]): Promise<void> {
  for (const config of nodes) {
    for (const address of listenAddresses(config)) {
      const { path, host, port } = address
      if (port === 0 || (await isFree(host, port))) continue
      throw new GrapevineError(
        'PORT_IN_USE',
        `port ${port} (${labelOf(address)} of ${config.node.id}) on ${host} is in use by another process; ` +
          `stop it, or choose other ports with --${flagOf(path)}`,
      )
    }
  }
}

function flagOf(path: string): string {
  return Array.from(shortFlags).find(([, key]) => key === path)?.[0] ?? path
}

/** False only for EADDRINUSE; the node's own listener reports other errors with a better message. */
function isFree(host: string, port: number): Promise<boolean> {
  return reservePort(host, port).then(
    () => true,
    (error: unknown) => systemErrorCode(error) !== 'EADDRINUSE',
  )
}

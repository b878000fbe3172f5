import { errorMessage } from '../../../core/errors.ts'
import type { ConfigReload } from '../../config/config-reload.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { logLevelOf } from '../../observability/logger.ts'
import type { BrokerNode } from '../broker-node.ts'
import type { ModeDrift } from './mode-drift.ts'
import type { Startup } from './startup.ts'

/** Returns undefined if the node has no configuration file. */
export async function openConfigReload(
  { components: { configOrigin, worker }, ports: { logger } }: Startup,
  broker: BrokerNode,
  modeDrift: ModeDrift,
  setAdminTokens: (tokens: NodeConfig['admin']) => void,
): Promise<ConfigReload | undefined> {
  if (configOrigin === undefined) return undefined
  const { ConfigReload } = await import('../../config/config-reload.ts')
  const config = new ConfigReload(configOrigin, {
    setLimits: limits => broker.mqtt.sessions.setLimits(limits),
    setLogLevel: level => logLevelOf(logger)?.set(level),
    setAdminTokens,
    onApplied: applied => worker?.onConfigReloaded?.(applied),
    compareMode(mode) {
      modeDrift.configure(mode)
      return modeDrift.warnings()
    },
  })
  // A restarted worker may have missed a reload while it was down.
  if (worker !== undefined)
    await config.reload().then(
      apply => apply(),
      (error: unknown) =>
        logger.error('the configuration file is invalid; this worker keeps its previous values', {
          event: 'reload.failed',
          error: errorMessage(error),
        }),
    )
  return config
}

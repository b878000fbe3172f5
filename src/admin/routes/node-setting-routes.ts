import { GrapevineError } from '../../../core/errors.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { logLevelOf } from '../../observability/logger.ts'
import { nodeSettingOps, type ReloadResult } from '../../schemas/admin/node-settings.ts'
import type { AdminApi } from '../admin-api.ts'
import { AdminError, refuse } from '../admin-error.ts'

interface Ports {
  readonly logger: Logger
  /** Reloads the configuration, users, ACLs and certificates. */
  readonly reload: () => Promise<ReloadResult>
}

export function addNodeSettingRoutes(api: AdminApi, { logger, reload }: Ports): void {
  const logLevel = () => {
    const { current, untilMs } =
      logLevelOf(logger) ??
      refuse('LOG_LEVEL_FIXED', 'this node uses the logger of the program that embeds it')
    return { level: current, untilMs }
  }
  api.serve(nodeSettingOps, {
    logLevel,
    setLogLevel({ level, seconds }) {
      logLevelOf(logger)?.set(level, seconds)
      return logLevel()
    },
    reload: () =>
      reload().catch((error: unknown) => {
        throw error instanceof GrapevineError ? new AdminError(error.code, error.message, 409) : error
      }),
  })
}

import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { errorMessage } from '../../core/errors.ts'
import { oneAtATime } from '../../core/promises.ts'
import type { ReloadResult } from '../schemas/admin/node-settings.ts'

/** Reads its files, and returns a function that puts them into effect. */
interface Reloadable<Result> {
  reload(): Promise<() => Result>
}

interface FileReloadParts {
  readonly configFile: Reloadable<Omit<ReloadResult, 'disconnected'>> | undefined
  readonly loadAccess: () => Promise<AccessPolicy>
  /** The users of certificates and keys, in the order in which they are applied. */
  readonly certificates: readonly Reloadable<void>[]
  readonly tlsEngines: { logChanges(): void }
  /** Applying returns the configuration keys whose files need a restart. */
  readonly etcd: Reloadable<string[]>
  readonly broker: { setAccess(policy: AccessPolicy): number }
  readonly onReloaded: () => void
  readonly logger: Logger
}

/**
 * Reloads the configuration, users, ACLs and certificates on a running node. They take effect together; if any file is invalid, the call
 * rejects and changes nothing. Concurrent calls run in sequence.
 */
export type ReloadFiles = () => Promise<ReloadResult>

export function fileReloader(parts: FileReloadParts): ReloadFiles {
  const { configFile, loadAccess, certificates, tlsEngines, etcd, broker, logger } = parts
  return oneAtATime(async () => {
    try {
      const [policy, applyConfig, applyEtcd, ...applyCertificates] = await Promise.all([
        loadAccess(),
        configFile?.reload(),
        etcd.reload(),
        ...certificates.map(user => user.reload()),
      ])
      for (const apply of applyCertificates) apply()
      tlsEngines.logChanges()
      const reloaded = { ...applyConfig?.(), disconnected: broker.setAccess(policy) }
      for (const key of applyEtcd()) reloaded.needsRestart = [...new Set(reloaded.needsRestart).add(key)]
      parts.onReloaded()
      logger.info('reloaded users, ACLs and certificates', { event: 'reload.complete', ...reloaded })
      return reloaded
    } catch (error) {
      logger.error(
        'reload failed; the previous limits, admin tokens, users, ACLs and certificates stay in effect',
        { event: 'reload.failed', error: errorMessage(error) },
      )
      throw error
    }
  })
}

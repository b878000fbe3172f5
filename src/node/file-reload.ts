import type { AccessPolicy } from '../../core/ports/access-policy.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { errorMessage } from '../../core/errors.ts'

interface Reloadable {
  /** Reads the certificates, and returns a function that puts them into effect. */
  reload(): Promise<() => void>
}

export interface FileReloadParts {
  readonly loadAccess: () => Promise<AccessPolicy>
  readonly listeners: readonly Reloadable[]
  readonly webhooks: Reloadable
  readonly broker: { setAccess(policy: AccessPolicy): number }
  readonly logger: Logger
}

/**
 * Reloads users, ACLs and certificates on a running node. They take effect together, or not at all if any file is
 * invalid.
 */
export class FileReload {
  readonly #parts: FileReloadParts
  #last: Promise<unknown> = Promise.resolve()

  constructor(parts: FileReloadParts) {
    this.#parts = parts
  }

  /**
   * Returns the number of clients disconnected because their credentials are no longer valid. If a file is invalid,
   * rejects and changes nothing. Concurrent calls run in sequence.
   */
  run(): Promise<number> {
    const run = this.#last.then(() => this.#run())
    this.#last = run.catch(() => undefined)
    return run
  }

  async #run(): Promise<number> {
    const { loadAccess, listeners, webhooks, broker, logger } = this.#parts
    try {
      const [policy, ...certificates] = await Promise.all([
        loadAccess(),
        webhooks.reload(),
        ...listeners.map(listener => listener.reload()),
      ])
      for (const apply of certificates) apply()
      const disconnected = broker.setAccess(policy)
      logger.info('reloaded users, ACLs and certificates', { event: 'reload.complete', disconnected })
      return disconnected
    } catch (error) {
      logger.error('reload failed; the previous users, ACLs and certificates stay in effect', {
        event: 'reload.failed',
        error: errorMessage(error),
      })
      throw error
    }
  }
}

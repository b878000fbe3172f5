import type { ModeFollower } from '../../../coordination/mode/mode-follower.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { SubscriptionMode } from '../../../core/ports/subscription-mode.ts'

/**
 * Reports a `routing.mode` that differs from the cluster's mode when the configuration is read. The key never starts a switch, because the
 * nodes' files may disagree. A later switch is no drift: the operator has chosen it, and this process may have an outdated file.
 */
export class ModeDrift {
  readonly #follower: Pick<ModeFollower, 'record' | 'onRecord'>
  readonly #logger: Logger
  /** The configured mode, until the cluster is seen in it. */
  #unapplied: SubscriptionMode | undefined
  #isLogged = false

  constructor(
    configured: SubscriptionMode,
    follower: Pick<ModeFollower, 'record' | 'onRecord'>,
    logger: Logger,
  ) {
    this.#follower = follower
    this.#logger = logger
    follower.onRecord(() => this.#check())
    this.configure(configured)
  }

  configure(mode: SubscriptionMode): void {
    this.#unapplied = mode
    this.#isLogged = false
    this.#check()
  }

  warnings(): string[] {
    const { record } = this.#follower
    const configured = this.#unapplied
    if (configured === undefined || record === undefined || record.current?.to === configured) return []
    return [
      `routing.mode is ${configured}, but the cluster stays in ${record.mode} mode, because the key applies only to a new cluster; ` +
        `run grapevine mode set ${configured}, or set routing.mode to ${record.mode}`,
    ]
  }

  #check(): void {
    if (this.#follower.record?.mode === this.#unapplied) this.#unapplied = undefined
    const [warning] = this.warnings()
    if (warning === undefined || this.#isLogged) return
    this.#isLogged = true
    this.#logger.warn(warning, { event: 'config.not-applied', key: 'routing.mode' })
  }
}

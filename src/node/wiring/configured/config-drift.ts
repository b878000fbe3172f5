/** Reports the queues, connectors and rules that differ from this node's configuration, although it has been applied as far as it may. */
import type { Logger } from '../../../../core/ports/logger.ts'
import type { ConfiguredSetting } from './configured-setting.ts'
import { RULES_NAME } from './rules-follower.ts'

export class ConfigDrift {
  readonly #logger: Logger
  /**
   * The parts of each setting that have differed ever since this node first compared it; undefined until then. A difference that arises
   * later is no drift: the operator has probably rolled out an edit, and this process still has the old file.
   */
  readonly #differing = new Map<ConfiguredSetting, readonly string[] | undefined>()
  readonly #logged = new Set<string>()

  constructor(logger: Logger) {
    this.#logger = logger
  }

  /** Includes the setting in the following checks. */
  watch(setting: ConfiguredSetting): void {
    if (!this.#differing.has(setting)) this.#differing.set(setting, undefined)
  }

  /** Logs each new warning, and returns all. The declarations must have been loaded. */
  check(): { readonly name: string; readonly detail: string }[] {
    return [...this.#messages()].map(([name, detail]) => {
      const fields = { event: 'config.not-applied', ...(name !== RULES_NAME && { queue: name }) } as const
      if (!this.#logged.has(name)) this.#logger.warn(detail, fields)
      this.#logged.add(name)
      return { name: name === RULES_NAME ? 'rules' : 'configuration', detail }
    })
  }

  *#messages(): Generator<readonly [name: string, message: string]> {
    for (const [setting, earlier] of this.#differing) {
      const parts = earlier?.length === 0 ? undefined : setting.differences()
      if (parts === undefined) continue
      const lasting = earlier?.filter(part => parts.includes(part)) ?? parts
      this.#differing.set(setting, lasting)
      if (lasting.length > 0) yield [setting.name, setting.explain(lasting)]
    }
  }
}

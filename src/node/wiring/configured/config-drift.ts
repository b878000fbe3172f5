/** Reports the queues, connectors and rules that differ from this node's configuration, although it has been applied as far as it may. */
import type { Logger } from '../../../../core/ports/logger.ts'
import type { QueueDeclaration } from '../../../../core/ports/queues.ts'
import type { ConfiguredSetting } from './configured-setting.ts'
import { RULES_NAME } from './rules-follower.ts'

interface Declarations {
  get(name: string): QueueDeclaration | undefined
}

export class ConfigDrift {
  readonly #stored: Declarations
  readonly #logger: Logger
  /**
   * The parts of each setting that have differed ever since this node first compared it; undefined until then. A difference that arises
   * later is no drift: the operator has probably rolled out an edit, and this process still has the old file.
   */
  readonly #differing = new Map<ConfiguredSetting, readonly string[] | undefined>()
  /** Names that the configuration had at the previous start, and that still exist. */
  #removed: readonly string[]
  readonly #logged = new Set<string>()

  constructor(removed: readonly string[], stored: Declarations, logger: Logger) {
    this.#removed = removed
    this.#stored = stored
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
    const remaining = this.#removed.flatMap(name => this.#stored.get(name) ?? [])
    this.#removed = remaining.map(({ name }) => name)
    for (const declaration of remaining) yield [declaration.name, removedMessage(declaration)]
  }
}

function removedMessage({ name, connector }: QueueDeclaration): string {
  const kind = connector === undefined ? 'queue' : 'connector'
  return `${kind} ${name} was removed from this node's configuration, but is still active in the cluster; to remove it, run grapevine ${kind}s delete ${name}`
}

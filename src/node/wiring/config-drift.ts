/**
 * Reports edits to `connectors` and `queues.declared` that have no effect. The configuration only creates what the cluster lacks, because
 * the nodes' files may disagree with each other, and with changes made through the admin API.
 */
import { isDeepStrictEqual } from 'node:util'
import { queueSchema } from '../../schemas/queue-schema.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { connectorSchema } from '../../connectors/types/connector-types.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { QueueDeclaration } from '../../../core/ports/queues.ts'
import type { Fields } from '../../../core/json-value.ts'

interface Declarations {
  get(name: string): QueueDeclaration | undefined
}

export class ConfigDrift {
  readonly #stored: Declarations
  readonly #logger: Logger
  readonly #configured: ReadonlyMap<string, Fields>
  /**
   * The keys that have differed ever since this node first saw the stored declaration. A difference that arises later is no drift: the
   * operator has probably edited the file and applied it, and this process still has the old contents.
   */
  readonly #differing = new Map<string, readonly string[]>()
  /** Names that the configuration had at the previous start, and that still exist. */
  #removed: readonly string[]
  readonly #logged = new Set<string>()

  /** `before` has the names that the configuration had at the previous start. */
  constructor(
    configured: readonly (NodeConfig['connectors'] | NodeConfig['queues']['declared'])[number][],
    before: readonly string[],
    stored: Declarations,
    logger: Logger,
  ) {
    this.#configured = new Map(configured.map(entry => [entry.name, { ...entry }]))
    this.#removed = before.filter(name => !this.#configured.has(name))
    this.#stored = stored
    this.#logger = logger
  }

  /** Logs each new warning. Call it when the declarations have been loaded, and whenever they change. */
  check(): void {
    for (const [name, entry] of this.#configured) {
      const stored = this.#stored.get(name)
      const earlier = this.#differing.get(name)
      if (stored === undefined || earlier?.length === 0) continue
      const keys = differingKeys(entry, stored)
      this.#differing.set(name, earlier?.filter(key => keys.includes(key)) ?? keys)
    }
    this.#removed = this.#removed.filter(name => this.#stored.get(name) !== undefined)
    for (const [queue, message] of this.#messages()) {
      if (!this.#logged.has(queue)) this.#logger.warn(message, { event: 'config.not-applied', queue })
      this.#logged.add(queue)
    }
  }

  warnings(): string[] {
    return this.#messages().map(([, message]) => message)
  }

  #messages(): (readonly [name: string, message: string])[] {
    return [...this.#differing.keys(), ...this.#removed].flatMap(name => {
      const stored = this.#stored.get(name)
      const keys = this.#differing.get(name)
      if (stored === undefined || keys?.length === 0) return []
      return [[name, keys === undefined ? removedMessage(stored) : editedMessage(stored, keys)] as const]
    })
  }
}

function differingKeys(entry: Fields, { connector, ...queue }: QueueDeclaration): string[] {
  // `BrokerQueues` reports a queue that has the name of a connector, and the reverse.
  if ('type' in entry !== (connector !== undefined)) return []
  const given =
    connector ?? Object.fromEntries(Object.entries(queue).filter(([key]) => key in queueSchema.shape))
  // Parsing adds the defaults of keys that the release which stored the declaration did not have.
  const stored: Fields = {
    ...((connector === undefined ? queueSchema : connectorSchema).safeParse(given).data ?? given),
  }
  const keys = new Set([...Object.keys(entry), ...Object.keys(stored)])
  return [...keys].filter(key => !isDeepStrictEqual(comparable(key, entry), comparable(key, stored)))
}

/** Returns a value as the coordination store would return it, without undefined properties. The order of `filters` has no meaning. */
function comparable(key: string, fields: Fields): unknown {
  const value: unknown = JSON.parse(JSON.stringify(fields[key] ?? null))
  return key === 'filters' && Array.isArray(value) ? value.sort() : value
}

function editedMessage({ name, connector }: QueueDeclaration, keys: readonly string[]): string {
  const commands = new Set(keys.map(key => commandToChange(name, key, connector !== undefined)))
  return (
    `${connector === undefined ? 'queue' : 'connector'} ${name} differs between this node's configuration and the cluster (${keys.join(', ')}), ` +
    `and the cluster's definition stays in use; correct the configuration, or run ${[...commands].join(' and ')}`
  )
}

function commandToChange(name: string, key: string, isConnector: boolean): string {
  const recreate = `delete ${name} (which discards its messages) and create it again`
  if (isConnector)
    return key === 'type'
      ? `grapevine connectors ${recreate}`
      : `grapevine connectors apply ${name} --file FILE`
  if (key === 'ordered' || key === 'ackTopics') return `grapevine queues ${recreate}`
  return `grapevine queues ${key === 'partitions' ? 'resize' : 'update'} ${name}`
}

function removedMessage({ name, connector }: QueueDeclaration): string {
  const kind = connector === undefined ? 'queue' : 'connector'
  return `${kind} ${name} was removed from this node's configuration, but is still active in the cluster; to remove it, run grapevine ${kind}s delete ${name}`
}

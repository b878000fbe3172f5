/** Loads a connector's driver. Remembers the secrets that the driver reads, so that `redact` can remove them from error texts. */
import { printable } from '../../../core/logging/printable.ts'
import type { ConnectorAdapters, ConnectorDriver, DriverContext } from '../../../core/ports/connectors.ts'
import type { ConnectorDefinition } from '../../../core/ports/queues.ts'

const ERROR_LENGTH_MAX = 500
/** An error may still quote a secret that has just been rotated. */
const VERSIONS_PER_SECRET = 8
/** A destination may quote the token of an Authorization header without its scheme. */
const SCHEME = /^\w+ +(?=\S{6,}$)/

export class DriverLoader {
  readonly #adapters: ConnectorAdapters
  readonly #definition: ConnectorDefinition
  readonly #context: DriverContext
  /** The latest values of each secret file. */
  readonly #secrets = new Map<string, readonly string[]>()
  #loading: Promise<ConnectorDriver> | undefined
  #isStopped = false
  /** Undefined until `load` has succeeded. */
  driver: ConnectorDriver | undefined

  constructor(
    adapters: ConnectorAdapters,
    definition: ConnectorDefinition,
    context: Omit<DriverContext, 'readSecret'>,
  ) {
    this.#adapters = adapters
    this.#definition = definition
    this.#context = {
      ...context,
      readSecret: async file => {
        const secret = await adapters.readSecret(file)
        const earlier = (this.#secrets.get(file) ?? []).filter(other => other !== secret)
        if (secret !== '') this.#secrets.set(file, [...earlier, secret].slice(-VERSIONS_PER_SECRET))
        return secret
      },
    }
  }

  /** Loads the driver once. After a failure, the next call retries. */
  load(): Promise<ConnectorDriver> {
    return (this.#loading ??= this.#create().catch((error: unknown) => {
      this.#loading = undefined
      throw error
    }))
  }

  redact(text: string): string {
    const secrets = [...this.#secrets.values()].flat().flatMap(secret => [secret, secret.replace(SCHEME, '')])
    const redacted = secrets.reduce((rest, secret) => rest.replaceAll(secret, '***'), text)
    return printable(redacted, ERROR_LENGTH_MAX)
  }

  stop(): void {
    this.#isStopped = true
    this.driver?.stop?.()
  }

  async #create(): Promise<ConnectorDriver> {
    const { type: name } = this.#definition
    const type = this.#adapters.types.get(name)
    if (type === undefined) throw new Error(`this node has no connector type ${name}; upgrade it`)
    const driver = await type.createDriver(this.#definition, this.#context)
    if (!this.#isStopped) return (this.driver = driver)
    driver.stop?.()
    throw new Error('the connector has stopped')
  }
}

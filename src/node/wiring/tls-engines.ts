/** Applies `tls.engine`, and tells the operator which TLS engine each listener uses. */
import { configError } from '../../../core/errors.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { Listener, ListenerOptions, TlsStatus } from '../../listeners/listener.ts'
import { loadAddon } from '../../listeners/native/addon.ts'
import { nodeTlsSetting } from '../../listeners/tls-policy.ts'

const HINT_CLIENTS_MIN = 5000
/** The difference between the engines in docs/measure/PERFORMANCE.md, rounded down. */
const SAVED_KIB_PER_CLIENT = 35

type TlsListener = Pick<Listener, 'url' | 'tls'>
type ListenerEngine = Pick<Listener, 'url'> & Pick<TlsStatus, 'engine' | 'fallbackReason'>

/** Throws CONFIG_INVALID if a listener requires the native engine and this process cannot use it. */
export function checkTlsEngine({ mqtt }: Pick<NodeConfig, 'mqtt'>): void {
  const listener = mqtt.listeners.find(({ tls }) => tls?.engine === 'native')
  if (listener === undefined && mqtt.tls.engine !== 'native') return
  const key = listener === undefined ? 'mqtt.tls.engine' : `mqtt.listeners: ${listener.name}: tls.engine`
  const refuse = (reason: string, remedy: string): never => {
    throw configError(`${key}: is native, but ${reason}; ${remedy}, or set the engine to auto`)
  }
  const conflict = conflictingSetting()
  if (conflict !== undefined) refuse(conflict, 'remove that setting')
  const addon = loadAddon()
  if (typeof addon === 'string')
    refuse(addon, 'build the addon with npm run build:native (see docs/secure/TLS.md)')
}

function conflictingSetting(): string | undefined {
  const setting = nodeTlsSetting()
  return setting === undefined ? undefined : `${setting} applies only to Node's TLS`
}

export class TlsEngines {
  readonly #logger: Logger | undefined
  readonly #workerCount: number
  readonly #listeners: { listener: TlsListener; conflict: string | undefined; isRequired: boolean }[] = []
  readonly #loggedEngines = new Map<string, TlsStatus['engine']>()
  #hasHinted = false

  /** Of the workers that serve clients, only the first passes a logger: all have the same listeners and a similar share of the clients. */
  constructor(logger: Logger | undefined, workerCount: number) {
    this.#logger = logger
    this.#workerCount = workerCount
  }

  /** Calls `listen`, selecting Node's TLS if a setting of the process requires that. */
  async open<T extends TlsListener>(
    options: ListenerOptions,
    listen: (options: ListenerOptions) => Promise<T>,
  ): Promise<T> {
    const wantsNative =
      (options.protocol === 'mqtts' || options.protocol === 'wss') && options.tls.engine !== 'node'
    const conflict = wantsNative ? conflictingSetting() : undefined
    const listener = await listen(
      wantsNative && conflict !== undefined
        ? { ...options, tls: { ...options.tls, engine: 'node' } }
        : options,
    )
    this.#listeners.push({ listener, conflict, isRequired: wantsNative && options.tls.engine === 'native' })
    this.logChanges()
    return listener
  }

  status(): ListenerEngine[] {
    return this.#listeners.flatMap(({ listener, conflict }) => engineOf(listener, conflict) ?? [])
  }

  /** Call after a reload, because a new server key can change a listener's engine. */
  logChanges(): void {
    for (const { listener, conflict, isRequired } of this.#listeners) {
      const status = engineOf(listener, conflict)
      if (status === undefined || this.#loggedEngines.get(status.url) === status.engine) continue
      const wasNative = this.#loggedEngines.get(status.url) === 'native'
      const level = status.engine === 'node' && (isRequired || wasNative) ? 'warn' : 'info'
      this.#logger?.[level]('selected a TLS engine', { event: 'tls.engine', ...status })
      this.#loggedEngines.set(status.url, status.engine)
    }
  }

  /** Logs once how much memory the native engine would save, when many clients are on listeners that could not use it. */
  onAccepted(): void {
    if (this.#hasHinted) return
    let clients = 0
    let fallbackReason
    for (const { listener } of this.#listeners) {
      const { tls } = listener
      if (tls?.fallbackReason === undefined) continue
      clients += tls.connections.node * this.#workerCount
      fallbackReason = tls.fallbackReason
    }
    if (clients < HINT_CLIENTS_MIN) return
    this.#hasHinted = true
    const savedMib = Math.round((clients * SAVED_KIB_PER_CLIENT) / 1024)
    this.#logger?.info(
      `the native TLS engine would save about ${savedMib} MiB of memory (${SAVED_KIB_PER_CLIENT} KiB per TLS client) and CPU time; see docs/secure/TLS.md`,
      { event: 'tls.native-engine-recommended', clients, fallbackReason },
    )
  }
}

function engineOf({ url, tls }: TlsListener, conflict: string | undefined): ListenerEngine | undefined {
  return tls && { url, engine: tls.engine, fallbackReason: conflict ?? tls.fallbackReason }
}

/** Runs the connectors whose partitions this node owns, and applies and tests connector definitions. */
import { within } from '../../core/promises.ts'
import { connectorQueue, formerRemoteFiltersAfter, hasMapping } from '../../core/queues/connector-queue.ts'
import { isDelay, SECOND_DELAY_CONNECTOR } from '../../core/queues/delay-queue.ts'
import { errorMessage } from '../../core/errors.ts'
import { isSameJson } from '../../core/json-value.ts'
import { isBridge, isLink, readsRetained, LINK_TO_ITSELF } from '../../core/ports/bridges.ts'
import type {
  ConnectorAdapters,
  ConnectorControl,
  ConnectorRefusal,
  ConnectorStatus,
} from '../../core/ports/connectors.ts'
import type { Feature } from '../../core/ports/feature.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { QueueDeclaration, ConnectorDefinition } from '../../core/ports/queues.ts'
import { bridgeIdOf } from '../mqtt/bridges/loop-marker.ts'
import { connectorMetrics } from './connector-metrics.ts'
import { DelayScheduler, type DelayPorts } from './delay/delay-scheduler.ts'
import { DriverLoader } from './sender/driver-loader.ts'
import { RunningConnector, type ConnectorPorts } from './sender/running-connector.ts'
import type { QueueDispatcher } from '../queues/partition/queue-dispatcher.ts'
import type { BrokerQueues } from '../queues/broker-queues.ts'

/** Upper bound for a connection test, which must end before the CLI's timeout for connector commands. */
const TEST_TIMEOUT_MS_MAX = 8000

const STOPPED = { state: 'stopped', lastError: undefined, failures: 0, inflight: 0 } as const

export const NO_CONNECTORS: ConnectorAdapters = {
  types: new Map(),
  readSecret: () => Promise.reject(new Error('this node has no secrets')),
}

type BrokerConnectorPorts = ConnectorPorts & {
  readonly sharedIndex: { readonly hasCompleteIndex: boolean; onChanged(listener: () => void): void }
  /** Undefined in a promoted replica, which only hands its partitions over. */
  readonly delay: DelayPorts | undefined
}

export class BrokerConnectors implements ConnectorControl, Feature {
  readonly #queues: BrokerQueues
  readonly #ports: BrokerConnectorPorts
  /** The connector partitions open on this node, by partition name. In a trial, none is running. */
  readonly #partitions = new Map<string, RunningConnector | DelayScheduler | undefined>()
  /** The partitions of bridges and links, which run only while this worker has a complete retained index. */
  readonly #needingIndex = new Map<string, QueueDispatcher>()

  constructor(queues: BrokerQueues, ports: BrokerConnectorPorts) {
    this.#queues = queues
    this.#ports = ports
    queues.onPartitionChanged = (name, dispatcher) => this.#reconcile(name, dispatcher)
    ports.sharedIndex.onChanged(() => {
      for (const [name, dispatcher] of [...this.#needingIndex]) this.#reconcile(name, dispatcher)
    })
  }

  stop(): void {
    this.#needingIndex.clear()
    for (const connector of this.#partitions.values()) connector?.stop()
    this.#partitions.clear()
  }

  metrics(): readonly Metric[] {
    return this.here().flatMap(connectorMetrics)
  }

  /** True if any declared connector may use publishers' client ids. An unknown type counts: a promoted replica knows no types. */
  get needsPublishers(): boolean {
    const { types } = this.#ports.adapters
    return [...this.#queues.records.all()].some(
      ({ connector }) =>
        connector !== undefined &&
        !isDelay(connector) &&
        (hasMapping(connector) ||
          !types.has(connector.type) ||
          types.get(connector.type)?.needsPublisher === true),
    )
  }

  /** The connector that takes new delayed messages. If concurrent requests have created several, the others only publish their backlogs. */
  get delayConnector(): string | undefined {
    return this.#queues.declared().find(({ connector }) => isDelay(connector))?.name
  }

  get bridgeIds(): string[] {
    return this.#queues.declared().flatMap(({ id, connector }) => (isBridge(connector) ? bridgeIdOf(id) : []))
  }

  here(): readonly ConnectorStatus[] {
    return [...this.#partitions].flatMap(([name, running]): ConnectorStatus | [] => {
      const queue = this.#queues.statusOf(name)
      if (queue === undefined) return []
      const declaration = this.#queues.records.parts.get(name)
      const maxBytes = declaration === undefined ? 0 : this.#queues.bytesMaxOf(declaration)
      const idle = { ...STOPPED, imported: 0, importsDropped: 0, queue, maxBytes }
      if (running === undefined) return idle
      if (running instanceof DelayScheduler) {
        // A delayed message is meant to wait, so only the time since it became due counts as lag.
        const { overdueMs: oldestMs, definition } = running
        return {
          ...idle,
          ...running.status(),
          queue: { ...queue, oldestMs },
          messagesMax: definition.messagesMax,
        }
      }
      const { driver } = running.loader
      const status = running.sender.status()
      const warning = status.state === 'connected' ? driver?.warning : undefined
      return { ...idle, ...status, ...driver?.imports, lastError: warning ?? status.lastError }
    })
  }

  async apply(
    definition: ConnectorDefinition,
    revision?: number,
    id?: string | null,
  ): ReturnType<ConnectorControl['apply']> {
    const { name, partitions } = definition
    if (isLink(definition) && name === this.#ports.context.cluster) return conflict(LINK_TO_ITSELF)
    let isChanged = false
    const outcome = await this.#queues.change<ConnectorRefusal>(name, current => {
      const changed = withDefinition(current, definition, revision, id)
      isChanged = changed !== current
      return changed
    })
    if (outcome === 'unknown') return typeof id === 'string' ? DELETED : this.#create(definition, revision)
    if (outcome !== 'updated') return outcome
    // If the resize fails, applying the same definition again retries it.
    const resized = await this.#queues.resize(name, partitions)
    if (resized === 'busy') return BUSY
    return (isChanged as boolean) || resized === 'resized' ? 'updated' : 'unchanged'
  }

  async test(definition: ConnectorDefinition): Promise<string | undefined> {
    const { adapters, context } = this.#ports
    if (isDelay(definition)) return undefined // it has no destination
    if (adapters.isTrial === true)
      return 'connectors do not connect in a cluster that was restored with --trial'
    const loader = new DriverLoader(adapters, definition, {
      ...context,
      partition: { index: 0, count: 1, label: 'test' },
      isTest: true,
      isOwner: () => true,
      connectorId: 'test',
      isInPartition: () => false,
      enqueue: () => false,
      backlog: () => ({ messages: 0, bytes: 0, dropped: 0 }),
    })
    const timeoutMs = Math.min(definition.timeoutMs, TEST_TIMEOUT_MS_MAX)
    const attempt = async (): Promise<true> => {
      const destination = await (await loader.load()).open({ lost: () => undefined })
      destination.close()
      return true
    }
    const result = await within(context.clock, timeoutMs, attempt().catch(errorMessage))
    loader.stop()
    return result === true
      ? undefined
      : loader.redact(result ?? `timeout: no connection after ${timeoutMs} ms`)
  }

  resync(name: string): number {
    const partitions = [...this.#partitions.values()]
      .filter(running => running instanceof RunningConnector)
      .filter(({ definition, loader }) => definition.name === name && loader.driver?.resync !== undefined)
    for (const { loader } of partitions) loader.driver?.resync?.()
    return partitions.length
  }

  async cancel(name: string, filter: string): Promise<number | undefined> {
    const running = this.#partitions.get(name)
    return running instanceof DelayScheduler ? running.cancel(filter) : undefined
  }

  async #create(definition: ConnectorDefinition, revision?: number): ReturnType<ConnectorControl['apply']> {
    if (revision !== undefined)
      return conflict('the connector does not exist; omit the revision to create it')
    const { delayConnector } = this
    if (isDelay(definition) && delayConnector !== undefined)
      return conflict(`${SECOND_DELAY_CONNECTOR}; update ${delayConnector} instead`)
    const outcome = await this.#queues.declare(connectorQueue(definition))
    if (outcome === 'declared') return 'created'
    if (outcome === 'exists') return conflict('another request has just created this name; try again')
    return { refusal: 'full', message: 'there are too many queues and connectors; delete some first' }
  }

  #reconcile(name: string, dispatcher: QueueDispatcher | undefined): void {
    const declaration = this.#queues.records.parts.get(name)
    const running = this.#partitions.get(name)
    const definition = declaration?.connector
    if (running instanceof DelayScheduler && running.dispatcher === dispatcher && isDelay(definition)) {
      running.definition = definition
      return
    }
    const mustWait = readsRetained(definition) && !this.#ports.sharedIndex.hasCompleteIndex
    const isUnchanged =
      running !== undefined && running.dispatcher === dispatcher && isSameJson(running.definition, definition)
    if (isUnchanged && !mustWait) return
    running?.stop()
    this.#partitions.delete(name)
    this.#needingIndex.delete(name)
    if (dispatcher === undefined || declaration === undefined || definition === undefined) return
    if (readsRetained(definition)) this.#needingIndex.set(name, dispatcher)
    const { adapters, delay } = this.#ports
    if (adapters.isTrial === true || mustWait) this.#partitions.set(name, undefined)
    else if (isDelay(definition))
      this.#partitions.set(name, delay && new DelayScheduler(definition, dispatcher, delay))
    else
      this.#partitions.set(
        name,
        new RunningConnector(definition, declaration, dispatcher, this.#ports, this.#queues),
      )
  }
}

/** Returns `current` with the new definition (`current` itself if unchanged), or a refusal. Keeps the partition count. */
export function withDefinition(
  current: QueueDeclaration,
  definition: ConnectorDefinition,
  expectedRevision: number | undefined,
  expectedId: string | null | undefined,
): QueueDeclaration | ConnectorRefusal {
  const { connector, revision = 0, partitions = 1, older } = current
  if (connector === undefined) return conflict('a queue has this name; choose another')
  if (expectedId === null) return conflict('a connector has this name; choose another')
  if (expectedId !== undefined && expectedId !== current.id) return DELETED
  if (connector.type !== definition.type)
    return conflict(`the type cannot be changed from ${connector.type}; delete the connector first`)
  if (expectedRevision !== undefined && expectedRevision !== revision)
    return conflict(
      `the connector has revision ${revision}, not ${expectedRevision}; review it and try again`,
    )
  if (older !== undefined && partitions !== definition.partitions) return BUSY
  if (isSameJson(connector, definition)) return current
  const formerRemoteFilters = formerRemoteFiltersAfter(current, definition)
  return {
    ...current,
    ...connectorQueue(definition),
    formerRemoteFilters,
    partitions,
    revision: revision + 1,
  }
}

const DELETED = conflict('the connector with this id has been deleted; review the connectors and try again')

const BUSY: ConnectorRefusal = {
  refusal: 'busy',
  message: 'the partitions from before the last change of partitions are not empty yet; try again later',
}

function conflict(message: string): ConnectorRefusal {
  return { refusal: 'conflict', message }
}

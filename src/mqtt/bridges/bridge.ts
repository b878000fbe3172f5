/** The driver of an MQTT bridge: maps topics, and uses one connection for both outbound and inbound messages. */
import type { BridgeDefinition, BridgeTopic, Dial } from '../../core/ports/bridges.ts'
import type {
  ConnectorDriver,
  ConnectorMessage,
  Destination,
  DestinationEvents,
  DriverContext,
} from '../../core/ports/connectors.ts'
import { levelsMatch, topicNameFault } from '../../core/topic.ts'
import { reason } from '../reason-codes.ts'
import { BridgeImporter } from './bridge-importer.ts'
import { markCrossed } from './loop-marker.ts'
import { RemoteBroker, type Translation } from './remote-broker.ts'
import type { RemoteClient } from './remote-client.ts'
import { describeReason, RemoteError } from './remote-error.ts'
import { RetainedScan } from './retained-scan.ts'

const CACHED_TOPICS_MAX = 1000

/** One direction of a `BridgeTopic`: topics that match `filter` have the prefix `from` replaced with `to`. */
interface Mapping {
  readonly filter: string
  readonly levels: readonly string[]
  readonly from: string
  readonly to: string
  readonly qos: 0 | 1
}

export class Bridge implements ConnectorDriver {
  readonly imports = { imported: 0, importsDropped: 0 }
  readonly #definition: BridgeDefinition
  readonly #context: DriverContext
  readonly #remote: RemoteBroker
  readonly #scan: RetainedScan
  readonly #outbound: readonly Mapping[]
  readonly #inbound: readonly Mapping[]
  /** Cache of `#routeOf`, by local topic. */
  readonly #routes = new Map<string, Translation>()
  #usesBridgeFlag: boolean

  constructor(definition: BridgeDefinition, context: DriverContext, dial: Dial) {
    this.#definition = definition
    this.#context = context
    this.#remote = new RemoteBroker(definition, context, dial)
    this.#scan = new RetainedScan(definition, context, { withTombstones: false })
    this.#outbound = mappingsOf(definition.topics, 'out')
    // A bridge with inbound topics has one partition. Extra ones are left from a resize, and only send their backlog.
    const subscribes = context.partition.count === 1 && !context.isTest
    this.#inbound = subscribes ? mappingsOf(definition.topics, 'in') : []
    this.#usesBridgeFlag = definition.bridgeFlag && definition.protocolVersion === '3.1.1'
  }

  async open(events: DestinationEvents): Promise<Destination> {
    let client: RemoteClient | undefined
    const importer =
      this.#inbound.length === 0
        ? undefined
        : new BridgeImporter(this.#context, {
            counters: this.imports,
            localTopicOf: topic => map(this.#inbound, topic)?.topic,
            setPaused: isPaused => client?.setPaused(isPaused),
            onLost: error => {
              client?.close()
              events.lost(error)
            },
          })
    const close = (): void => {
      client?.close()
      importer?.close()
    }
    try {
      await importer?.connected
      client = await this.#connect(importer, events)
      if (importer !== undefined) await this.#subscribe(client)
      if (importer?.isClosed === true) throw new Error('this node has stopped accepting messages')
      return { ...this.#remote.destination(client, message => this.#translate(message)), close }
    } catch (error) {
      close()
      throw error
    }
  }

  resync(): void {
    this.#scan.request()
  }

  stop(): void {
    this.#scan.stop()
  }

  async #connect(importer: BridgeImporter | undefined, events: DestinationEvents): Promise<RemoteClient> {
    const { name, protocolVersion, packetBytesMax, sessionExpiryInterval } = this.#definition
    const { clientId = `grapevine-${this.#context.cluster}-${name}` } = this.#definition
    try {
      return await this.#remote.connect(
        {
          ...{ clientId, packetBytesMax, isBridge: this.#usesBridgeFlag },
          version: protocolVersion === '5' ? 5 : 4,
          sessionExpirySeconds: importer === undefined ? 0 : sessionExpiryInterval,
        },
        {
          onMessage: (message, acknowledge) =>
            importer === undefined ? acknowledge() : importer.import(message, acknowledge),
          onLost: error => events.lost(error.message),
        },
      )
    } catch (error) {
      const { cause } = error as Error
      const isFlagRefused =
        cause instanceof RemoteError && cause.reasonCode === reason.unsupportedProtocolVersion
      if (!isFlagRefused || !this.#usesBridgeFlag) throw error
      this.#usesBridgeFlag = false
      return await this.#connect(importer, events)
    }
  }

  /** Runs on every connection, because the topics may have changed since the remote session began. */
  async #subscribe(client: RemoteClient): Promise<void> {
    const options = this.#definition.protocolVersion === '5' ? { nl: true, rap: true, rh: 1 } : {}
    // One SUBSCRIBE per filter, because hosted brokers limit the number of filters in a packet.
    for (const { filter, qos } of this.#inbound) {
      const [code = reason.unspecifiedError] = await client.subscribe([{ topic: filter, qos, ...options }])
      if (code >= reason.unspecifiedError)
        throw new Error(
          `the remote broker refused the subscription to ${filter} with ${describeReason(code)}`,
        )
    }
  }

  #translate(message: ConnectorMessage): Translation {
    const { protocolVersion, forwardRetain } = this.#definition
    let route = this.#routes.get(message.topic)
    if (route === undefined) {
      if (this.#routes.size >= CACHED_TOPICS_MAX) this.#routes.clear()
      this.#routes.set(message.topic, (route = this.#routeOf(message.topic)))
    }
    if ('outcome' in route) return route
    const isPlain = message.properties === undefined || protocolVersion !== '5'
    const retain = forwardRetain && message.retain
    if (isPlain && !retain) return route
    const { topic, qos } = route
    return {
      topic,
      qos,
      retain,
      properties: isPlain ? route.properties : markCrossed('bridge', message, topic),
    }
  }

  /** Returns the remote topic and QoS for a local topic, or a rejection. `#translate` adds per-message fields. */
  #routeOf(localTopic: string): Translation {
    const mapped = map(this.#outbound, localTopic)
    if (mapped === undefined) return { outcome: 'reject', error: 'no outbound topic of the bridge matches' }
    const { topic, qos } = mapped
    const fault = topicNameFault(topic, Infinity)
    if (fault !== undefined) return { outcome: 'reject', error: `the remote topic ${fault}` }
    const properties = markCrossed('bridge', { topic, properties: undefined })
    return { topic, qos, retain: false, properties }
  }
}

function mappingsOf(topics: readonly BridgeTopic[], wanted: 'in' | 'out'): Mapping[] {
  return topics
    .filter(({ direction }) => direction === wanted || direction === 'both')
    .map(({ filter: pattern, qos, localPrefix, remotePrefix }) => {
      const [from, to] = wanted === 'out' ? [localPrefix, remotePrefix] : [remotePrefix, localPrefix]
      const filter = from + pattern
      // Messages of a shared subscription arrive without the `$share/GROUP/` prefix.
      const levels = filter.replace(/^\$share\/[^/]+\//, '').split('/')
      return { filter, levels, from, to, qos: qos === 0 ? 0 : 1 }
    })
}

/** Applies the first mapping that matches. */
function map(mappings: readonly Mapping[], topic: string): { topic: string; qos: 0 | 1 } | undefined {
  const levels = topic.split('/')
  const mapping = mappings.find(one => levelsMatch(one.levels, levels))
  if (mapping === undefined) return undefined
  const { from, to, qos } = mapping
  // A matching topic may not start with `from`: for example, `a/#` also matches `a`. Such a topic is appended to `to` whole.
  return { topic: to + (topic.startsWith(from) ? topic.slice(from.length) : topic), qos }
}

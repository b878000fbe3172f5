/** The driver of an MQTT bridge. It uses one connection for both outbound and inbound messages. */
import { bridgeStateTopic, type BridgeDefinition, type Dial } from '../../../core/ports/bridges.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type {
  ConnectorDriver,
  ConnectorMessage,
  Destination,
  DestinationEvents,
  DriverContext,
  SenderStatus,
} from '../../../core/ports/connectors.ts'
import type { Publication } from '../../../core/publication.ts'
import { topicNameFault } from '../../../core/topic.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import { BridgeImporter } from './bridge-importer.ts'
import { BridgeNotifier } from './bridge-notifier.ts'
import { BridgeSubscriptions } from './bridge-subscriptions.ts'
import { bridgeIdOf, withoutMarkers } from '../../mqtt/bridges/loop-marker.ts'
import { LoopDetector } from './loop-detector.ts'
import { LoopPrevention } from './loop-prevention.ts'
import { RemoteBroker, type SessionOptions, type Translation } from './remote-broker.ts'
import type { RemoteClient, RemoteListener } from './remote-client.ts'
import { RemoteError } from './remote-error.ts'
import { RetainedLedger } from './retained-ledger.ts'
import { RetainedReconciliation } from './retained-reconciliation.ts'
import { RetainedScan, withoutResyncMark } from './retained-scan.ts'
import { TopicMap } from './topic-map.ts'

const CACHED_TOPICS_MAX = 1000
const PRIMARY_CHECK_INTERVAL_MS = 5000
/** Messages that were published while the driver was loading do not count as published offline. */
const LOADING_MS = 2000

export class Bridge implements ConnectorDriver {
  readonly imports = { imported: 0, importsDropped: 0 }
  readonly isObsolete?: (message: ConnectorMessage) => boolean
  readonly #definition: BridgeDefinition
  readonly #context: DriverContext
  readonly #clientId: string
  readonly #remote: RemoteBroker
  readonly #topics: TopicMap
  readonly #subscriptions: BridgeSubscriptions
  readonly #ledger: RetainedLedger
  readonly #loops: LoopPrevention
  readonly #resyncScan: RetainedScan
  readonly #notifier: BridgeNotifier | undefined
  /** Cache of `#routeOf`, by local topic. */
  readonly #routes = new Map<string, Translation>()
  /** Options that are given up if the remote broker refuses them in CONNACK. */
  readonly #offers: { bridgeFlag: boolean; willRetain: boolean; willQos: 0 | 1 }
  /** The current connection or attempt, with the wall time at which it began. */
  #attempt: { readonly sinceMs: number } | undefined
  #hasAttempted = false
  #isStopped = false

  constructor(definition: BridgeDefinition, context: DriverContext, dial: Dial) {
    const { name, protocolVersion, notifications, queueWhileOffline = 'all' } = definition
    const { partition, isTest } = context
    this.#definition = definition
    this.#context = context
    const id = bridgeIdOf(context.connectorId)
    this.#clientId = definition.clientId ?? `grapevine-${context.cluster}-${name}`
    this.#remote = new RemoteBroker(definition, context, dial, definition.preferFirstUrl)
    // A bridge with inbound topics has one partition. Extra ones are left from a resize, and only send their backlog.
    this.#topics = new TopicMap(definition.topics, partition.count === 1 && !isTest)
    this.#subscriptions = new BridgeSubscriptions(this.#topics.inbound, protocolVersion === '5', context)
    this.#ledger = new RetainedLedger(this.#topics, id, context)
    this.#loops = new LoopPrevention(definition, id, this.#topics, context.clock)
    this.#resyncScan = new RetainedScan(definition, context, { withTombstones: false })
    const bridgeFlag = definition.bridgeFlag && protocolVersion === '3.1.1'
    this.#offers = { bridgeFlag, willRetain: definition.forwardRetain, willQos: 1 }
    if (queueWhileOffline !== 'all' || this.#topics.hasTwoWayTopics)
      this.isObsolete = message => this.#isObsolete(message)
    if (notifications === undefined || isTest || partition.index > 0) return
    const { topic = bridgeStateTopic(this.#clientId), localOnly = false } = notifications
    this.#notifier = new BridgeNotifier(topic, localOnly, id, context)
  }

  get warning(): SenderStatus['lastError'] {
    return this.#subscriptions.refusal
  }

  async open(events: DestinationEvents): Promise<Destination> {
    const attempt = { sinceMs: this.#context.clock.wallNow() - (this.#hasAttempted ? 0 : LOADING_MS) }
    this.#attempt = attempt
    this.#hasAttempted = true
    this.#notifier?.set(false)
    let client: RemoteClient | undefined
    let url: string | undefined
    const lose = (error: string): void => {
      client?.close()
      events.lost(error)
    }
    const importer = this.#createImporter(isPaused => client?.setPaused(isPaused), lose)
    const retained = new RetainedReconciliation({
      definition: this.#definition,
      context: this.#context,
      topics: this.#topics,
      importer,
      ledger: this.#ledger,
      subscriptions: this.#subscriptions,
      stateTopic: this.#notifier?.topic,
    })
    const detector = new LoopDetector(this.#context.clock)
    let primaryChecks: Timer | undefined
    const close = (): void => {
      client?.close()
      importer?.close()
      retained.stop()
      detector.close()
      primaryChecks?.cancel()
      if (this.#attempt !== attempt) return
      this.#attempt = undefined
      this.#subscriptions.stop()
      this.#notifier?.set(false)
    }
    try {
      await importer?.connected
      const listener = this.#listener(importer, retained, detector, events)
      const connected = await this.#remote.withNextUrl(next => this.#connect((url = next), listener))
      client = connected
      if (this.#isStopped || this.#attempt !== attempt) throw new Error('the attempt was abandoned')
      // A held message is not waiting for the remote broker, which the client still checks with its pings.
      events.watchProgress?.(() => (detector.isHolding ? this.#context.clock.now() : connected.progress()))
      await this.#notifier?.announce(client, this.#offers.willRetain)
      if (!this.#context.isTest) await retained.start(client, url as string)
      if (importer?.isClosed === true) throw new Error('this node has stopped accepting messages')
      if (this.#subscriptions.areAllRefused && this.#definition.filters.length === 0)
        throw new Error(this.warning?.text)
      this.#notifier?.set(true)
      if (this.#definition.preferFirstUrl === true && url !== this.#definition.urls[0])
        primaryChecks = this.#watchPrimary(connected, lose)
      const destination = this.#remote.destination(client, {
        admit: (message, release) => this.#loops.admit(message, connected.packetBytesMax, detector, release),
        translate: message => this.#translate(message, retained, connected.packetBytesMax),
        onRetained: (message, verdict) => retained.settled(connected, message, verdict),
      })
      return { ...destination, close }
    } catch (error) {
      close()
      throw error
    }
  }

  wants(publication: Publication): boolean {
    if (publication.retain && this.#definition.forwardRetain) this.#ledger.track(publication)
    return true
  }

  resync(): void {
    this.#resyncScan.request()
  }

  stop(): void {
    this.#isStopped = true
    this.#resyncScan.stop()
  }

  #createImporter(
    setPaused: (isPaused: boolean) => void,
    onLost: (error: string) => void,
  ): BridgeImporter | undefined {
    if (this.#topics.inbound.length === 0) return undefined
    const propertiesOf = (message: Publication, topic: string): Uint8Array =>
      this.#loops.markInbound(message, topic)
    return new BridgeImporter(this.#context, { counters: this.imports, propertiesOf, setPaused, onLost })
  }

  #listener(
    importer: BridgeImporter | undefined,
    retained: RetainedReconciliation,
    detector: LoopDetector,
    events: DestinationEvents,
  ): RemoteListener {
    const onLost = (error: RemoteError): void => events.lost(error.message)
    if (importer === undefined) return { onMessage: (_, acknowledge) => acknowledge(), onLost }
    return {
      onMessage: (message, acknowledge) => {
        const topic = this.#topics.toLocal(message.topic)
        if (topic !== undefined) detector.imported(topic, message.payload)
        // The bridge's own will must not overwrite its state in this cluster.
        if (message.topic === this.#notifier?.topic && topic === message.topic) importer.skip(acknowledge)
        else if (topic === undefined) importer.import(message, topic, acknowledge)
        else retained.receive(importer, message, topic, acknowledge)
      },
      onMalformed: (detail, acknowledge) => importer.skip(acknowledge, detail),
      onLost,
    }
  }

  async #connect(url: string, listener: RemoteListener, hasWill = true): Promise<RemoteClient> {
    const { protocolVersion, packetBytesMax, sessionExpiryInterval } = this.#definition
    const offers = this.#offers
    const options: SessionOptions = {
      clientId: this.#clientId,
      packetBytesMax,
      isBridge: offers.bridgeFlag,
      version: protocolVersion === '5' ? 5 : 4,
      sessionExpirySeconds: this.#topics.inbound.length === 0 ? 0 : sessionExpiryInterval,
      will: hasWill ? this.#notifier?.will(offers.willQos, offers.willRetain) : undefined,
    }
    try {
      const client = await this.#remote.connect(url, options, listener)
      // Noted at once, because the next connection finds the session that this one has created.
      if (!client.isSessionPresent) this.#ledger.isRemoteStateLost = true
      return client
    } catch (error) {
      const { cause } = error as Error
      const code = cause instanceof RemoteError ? cause.reasonCode : undefined
      if (code === reason.unsupportedProtocolVersion && offers.bridgeFlag) offers.bridgeFlag = false
      else if (code === reason.retainNotSupported && offers.willRetain) offers.willRetain = false
      else if (code === reason.qosNotSupported && offers.willQos > 0) offers.willQos = 0
      else throw error
      return await this.#connect(url, listener, hasWill)
    }
  }

  /**
   * Ends the connection once the first URL accepts the bridge's login. An open port would prove too little, as with a load balancer that
   * has no backend. The check acknowledges no message, so the session keeps its queue.
   */
  #watchPrimary(current: RemoteClient, lose: (error: string) => void): Timer {
    const primary = this.#definition.urls[0] as string
    const ignore = (): void => undefined
    let isChecking = false
    const check = async (): Promise<void> => {
      isChecking = true
      const client = await this.#connect(
        primary,
        { onMessage: ignore, onMalformed: ignore, onLost: ignore },
        false,
      ).catch(ignore)
      isChecking = false
      client?.close()
      if (client !== undefined && !current.isClosed) lose(`returning to the first URL, ${primary}`)
    }
    return this.#context.clock.repeat(PRIMARY_CHECK_INTERVAL_MS, () => void (isChecking || check()))
  }

  #isObsolete(message: ConnectorMessage): boolean {
    const { queueWhileOffline = 'all' } = this.#definition
    if (queueWhileOffline === 'all' && !message.retain) return false
    if (message.enqueuedUs >= (this.#attempt?.sinceMs ?? Infinity) * 1000) return false
    if (this.#ledger.isConnectionBound(message)) return true
    // A topic's current retained value is kept, because the retained values must converge.
    if (queueWhileOffline === 'all' || (message.retain && this.#ledger.isCurrent(message))) return false
    if (queueWhileOffline === 'none') return true
    return message.qos === 0 || this.#topics.toRemote(message.topic)?.qos === 0
  }

  #translate(
    message: ConnectorMessage,
    retained: RetainedReconciliation,
    packetBytesMax: number,
  ): Translation {
    const { protocolVersion, forwardRetain } = this.#definition
    retained.sending(message)
    let route = this.#routes.get(message.topic)
    if (route === undefined) {
      if (this.#routes.size >= CACHED_TOPICS_MAX) this.#routes.clear()
      this.#routes.set(message.topic, (route = this.#routeOf(message.topic)))
    }
    if ('outcome' in route) return route
    if (protocolVersion !== '5' && !this.#offers.bridgeFlag)
      this.#loops.expectEcho(route.topic, message.payload)
    const retain = forwardRetain && message.retain && this.#ledger.mayRetain(message)
    const isMarked = this.#loops.hasRoomForMarkers(message, packetBytesMax)
    const isPlain = (message.properties === undefined && isMarked) || protocolVersion !== '5'
    if (isPlain && !retain) return route
    const { topic, qos } = route
    if (isPlain) return { topic, qos, retain, properties: route.properties }
    const marked = this.#loops.markOutbound(message, topic)
    const properties = isMarked ? marked : withoutMarkers(marked)
    return { topic, qos, retain, properties: message.retain ? withoutResyncMark(properties) : properties }
  }

  /** Returns the remote topic and QoS for a local topic, or a rejection. `#translate` adds per-message fields. */
  #routeOf(localTopic: string): Translation {
    const mapped = this.#topics.toRemote(localTopic)
    if (mapped === undefined) return { outcome: 'reject', error: 'no outbound topic of the bridge matches' }
    const { topic, qos } = mapped
    const fault = topicNameFault(topic, Infinity)
    if (fault !== undefined) return { outcome: 'reject', error: `the remote topic ${fault}` }
    const properties = this.#loops.markOutbound({ topic: localTopic, properties: undefined }, topic)
    return { topic, qos, retain: false, properties }
  }
}

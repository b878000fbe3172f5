/** Runs a connector on one partition that is open on this node, by wiring up the queue, the sender and the driver. */
import { SENDER_MESSAGES_MAX } from '../../../core/queues/connector-queue.ts'
import { redactedText } from '../../../core/logging/inline-values.ts'
import { isBridge } from '../../../core/ports/bridges.ts'
import type {
  ConnectorAdapters,
  ConnectorMessage,
  DriverContext,
  SendFailure,
} from '../../../core/ports/connectors.ts'
import type {
  Delivery,
  QueueConsumer,
  QueueDeclaration,
  ConnectorDefinition,
} from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { publishedTopic } from '../../../core/queues/queue-names.ts'
import { bridgeIdOf, hasCrossed, mayBridge } from '../../mqtt/bridges/loop-marker.ts'
import { isInPartition } from '../../queues/partition/key-order.ts'
import { publishedExpiryOf } from '../../queues/partition/message-metadata.ts'
import { QueuedConnectorMessage } from '../../queues/partition/message-origin.ts'
import type { QueueDispatcher } from '../../queues/partition/queue-dispatcher.ts'
import type { BrokerQueues } from '../../queues/broker-queues.ts'
import { DeadLetterRetries } from './dead-letter-retries.ts'
import { DriverLoader } from './driver-loader.ts'
import { Sender } from './sender.ts'
import { startedTopicsOf } from './started-topics.ts'

/** The parts of a driver's context that are the same for all partitions of a node. */
export type NodeContext = Omit<
  DriverContext,
  'connectorId' | 'partition' | 'isTest' | 'readSecret' | 'isInPartition' | 'enqueue' | 'backlog'
>

export interface ConnectorPorts {
  readonly adapters: ConnectorAdapters
  readonly context: NodeContext
}

export class RunningConnector {
  readonly definition: ConnectorDefinition
  readonly dispatcher: QueueDispatcher
  readonly sender: Sender
  readonly loader: DriverLoader
  readonly #broker: NodeContext['broker']
  readonly #consumer: QueueConsumer
  readonly #bridgeId: string
  /** The first partition retries the dead letters of all. */
  readonly #retries: DeadLetterRetries | undefined
  #isStopped = false

  constructor(
    definition: ConnectorDefinition,
    declaration: QueueDeclaration,
    dispatcher: QueueDispatcher,
    ports: ConnectorPorts,
    queues: BrokerQueues,
  ) {
    this.definition = definition
    this.dispatcher = dispatcher
    this.#broker = ports.context.broker
    const { session } = dispatcher
    const { index = 0, count = 1, label = '0' } = declaration.part ?? {}
    const connectorId = (declaration.part?.of ?? declaration).id
    this.#bridgeId = bridgeIdOf(connectorId)
    const context = {
      ...ports.context,
      connectorId,
      formerRemoteFilters: declaration.formerRemoteFilters,
      startedTopics: startedTopicsOf(queues, definition.name, connectorId),
      logger: ports.context.logger.child({ connector: definition.name, partition: label }),
      partition: { index, count, label },
      isTest: false,
      isOwner: () => !this.#isStopped && ports.context.isOwner(),
      isInPartition: (publication: Publication) => isInPartition(declaration, publication),
      enqueue: (publication: Publication) => !this.#isStopped && session.append(publication),
      backlog: () => ({
        messages: session.queue.size,
        bytes: session.queue.byteCount,
        dropped: session.droppedCount,
      }),
    }
    this.loader = new DriverLoader(ports.adapters, definition, context)
    const { timeoutMs, publishesPerSecond: rate } = definition
    this.sender = new Sender(
      {
        ...context,
        open: async events => (await this.loader.load()).open(events),
        messageOf: delivery => this.#messageOf(delivery),
        discards: delivery => this.#discards(delivery),
        settle: (delivery, rejection) => this.#settle(delivery, rejection),
        requestMore: () => dispatcher.flush(),
        redact: text => this.loader.redact(text),
      },
      { timeoutMs, publishesPerSecond: rate && rate / count },
    )
    this.#consumer = {
      clientId: `connector ${definition.name}`,
      nodeId: context.nodeId,
      credit: SENDER_MESSAGES_MAX,
      isConnector: true,
      canAccept: () => this.sender.hasRoom,
      deliver: delivery => {
        this.sender.add(delivery)
        return true
      },
    }
    session.wants = publication =>
      this.#exports(publication) && this.loader.driver?.wants?.(publication) !== false
    dispatcher.attach(this.#consumer)
    if (index === 0) {
      const tryOnce = (message: Delivery): Promise<boolean> => this.#tryOnce(message)
      this.#retries = new DeadLetterRetries(
        { name: definition.name, id: connectorId },
        { ...context, queues, tryOnce },
      )
    }
  }

  stop(): void {
    this.#retries?.stop()
    this.dispatcher.session.wants = undefined
    // While its destination closes, the driver still counts as the owner, so that a bridge can publish its last state.
    this.sender.stop()
    this.#isStopped = true
    this.loader.stop()
    this.dispatcher.detach(this.#consumer)
  }

  #settle(delivery: Delivery, rejection: SendFailure | undefined): void {
    if (rejection === undefined) return this.dispatcher.settle(this.#consumer, delivery, 'done')
    // A message with an expiry is not retried from the dead-letter queue, because it loses the expiry there.
    const mayRetry =
      this.definition.deadLetters === undefined && delivery.publication.expiresAtMs === undefined
    const outcome = mayRetry && rejection.outcome === 'failed' ? 'failed' : 'reject'
    // MQTT clients may read the dead letter, so it must not quote the definition's inline values either.
    const error = this.loader.redact(redactedText(rejection.error, this.definition))
    this.dispatcher.settle(this.#consumer, delivery, outcome, error)
  }

  async #tryOnce(message: Delivery): Promise<boolean> {
    const isAccepted = await this.sender.tryOnce(message)
    if (isAccepted) this.dispatcher.monitor.count('done')
    return isAccepted
  }

  /** Prevents loops. False if the message crossed a link (unless `includeRemote`), would return to Kafka, or must not cross this bridge. */
  #exports({ topic, properties }: Publication): boolean {
    const { definition } = this
    const { name, includeRemote = false } = definition
    const message = { topic: publishedTopic(topic, name), properties }
    if (!includeRemote && hasCrossed('link', message)) return false
    if (definition.type === 'kafka') return !hasCrossed('kafka', message)
    return !isBridge(definition) || mayBridge(this.#bridgeId, definition.relay, message)
  }

  /** Settles a message that is expired, no longer queued or no longer exported, and returns true for it. */
  #discards(delivery: Delivery): boolean {
    const { dispatcher } = this
    const isExpired =
      dispatcher.session.isExpired(delivery.publication) ||
      this.loader.driver?.isObsolete?.(this.#messageOf(delivery)) === true
    if (!isExpired && dispatcher.holds(delivery) && this.#exports(delivery.publication)) return false
    dispatcher.settle(this.#consumer, delivery, isExpired ? 'expired' : 'excluded')
    return true
  }

  #messageOf(delivery: Delivery): ConnectorMessage {
    const { topic } = delivery.publication
    const expiresAtMs = publishedExpiryOf(delivery.publication)
    const expiresInMs = expiresAtMs === undefined ? undefined : expiresAtMs - this.#broker.timeline.now()
    return new QueuedConnectorMessage(delivery, publishedTopic(topic, this.definition.name), expiresInMs)
  }
}

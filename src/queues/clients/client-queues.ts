/** The MQTT layer's port to durable queues. It attaches a consumer for each permitted queue subscription of a connected client. */
import type { ClientId } from '../../../core/ids.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import { connectorOfEnvelope } from '../../../core/queues/delay-queue.ts'
import {
  aclTopicOf,
  isQueueFilter,
  isStreamFilter,
  parseQueueFilter,
  queueBase,
  queueNameOf,
  queueOfTopic,
  topicAckOf,
  withOption,
  withoutOption,
} from '../../../core/queues/queue-names.ts'
import { refusals, type Refusal } from '../../mqtt/publish-refusals.ts'
import type { QueuePort, RefusedPublisher } from '../../mqtt/queue-port.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import type { Session } from '../../mqtt/session/session.ts'
import type { SessionClient } from '../../mqtt/session/session-client.ts'
import type { RequestedSubscription, SubscribePacket } from '../../mqtt/wire/control-decoder.ts'
import { packetType } from '../../mqtt/wire/packet-types.ts'
import { userPropertiesNamed } from '../../mqtt/wire/properties.ts'
import { ClientConsumer, OFFSET_PROPERTY } from './client-consumer.ts'
import { handleTopicAck, isClosedToClients } from './queue-publish.ts'
import { QueueSession } from '../partition/queue-session.ts'
import { disown } from '../placement/orphan-detection.ts'
import type { QueueConnections } from '../consumers/queue-connections.ts'
import type { DeadLetterStore } from '../dead-letter-store.ts'
import type { QueueRecords } from '../queue-records.ts'

const GROUP_PROPERTY = 'consumer-group'

interface ClientQueuesPorts {
  readonly declarations: QueueRecords
  readonly connector: QueueConnections
  readonly deadLetters: Pick<DeadLetterStore, 'storeRefused'>
  /** The current epoch of the coordination store. */
  readonly epoch: () => number
  readonly sessionOf: (clientId: ClientId) => Session | undefined
}

export class ClientQueues implements QueuePort {
  readonly intercept: QueuePort['intercept'] = (...args) =>
    handleTopicAck(this.#ports.declarations, this.#ports.connector, ...args)
  wouldMissQueue: QueuePort['wouldMissQueue'] = () => false
  readonly #ports: ClientQueuesPorts
  /** The attached consumers, by client id and then by stored filter. */
  readonly #active = new Map<ClientId, Map<string, ClientConsumer>>()
  /** Clients whose new consumers must wait, because their SUBACK has not been sent yet. */
  readonly #held = new Map<ClientId, SessionClient>()

  constructor(ports: ClientQueuesPorts) {
    this.#ports = ports
  }

  createSession(...args: Parameters<QueuePort['createSession']>): Session | undefined {
    return queueNameOf(args[0]) === undefined
      ? undefined
      : new QueueSession(...args, this.#ports.declarations)
  }

  disown(clientId: ClientId): boolean {
    const session = this.#ports.sessionOf(clientId)
    return session instanceof QueueSession && disown(session, this.#ports.epoch())
  }

  isDisowned(clientId: ClientId): boolean {
    const session = this.#ports.sessionOf(clientId)
    return session instanceof QueueSession && session.isDisowned
  }

  storedForm({ subscriptions, properties }: SubscribePacket): readonly RequestedSubscription[] {
    return subscriptions.map(requested => {
      const { topic } = requested
      if (!isQueueFilter(topic)) return requested
      const name = isStreamFilter(topic) ? OFFSET_PROPERTY : GROUP_PROPERTY
      const values = userPropertiesNamed(name, properties, packetType.subscribe)
      // Several values are joined into an invalid one, so that the subscription is refused.
      return values.length === 0 ? requested : { ...requested, topic: withOption(topic, values.join(' ')) }
    })
  }

  unsubscribe({ subscriptions }: Session, filter: string, kept?: string): boolean {
    if (!isQueueFilter(filter)) return false
    const base = withoutOption(filter)
    for (const [text] of subscriptions)
      if (text !== kept && withoutOption(text) === base) return subscriptions.remove(text)
    return false
  }

  /** QoS 0 is refused: deliveries must be acknowledged. */
  refusalOf(
    session: Session,
    version: number,
    { topic, qos, nl }: RequestedSubscription,
  ): number | undefined {
    const wanted = parseQueueFilter(topic)
    const queue = wanted && this.#ports.declarations.get(wanted.name)
    if (wanted === undefined || queue === undefined) return reason.topicFilterInvalid
    if (isClosedToClients(queue)) return reason.notAuthorized
    if (wanted.filter !== undefined && !queue.filters.includes(wanted.filter))
      return reason.topicFilterInvalid
    const isConsumer = wanted.sinceMs === undefined
    if (isConsumer && queue.streamOnly === true) return reason.implementationSpecificError
    // An MQTT 3.1.1 message cannot carry the id needed to acknowledge it by topic.
    const cannotAcknowledge = queue.ackTopics === true && isConsumer && version < 5
    if (qos === 0 || nl || cannotAcknowledge) return reason.implementationSpecificError
    if (!session.mayRead(aclTopicOf(queue.name))) return reason.notAuthorized
    return session.subscriptions.get(topic) !== undefined || session.subscriptions.hasRoomFor(topic)
      ? undefined
      : reason.quotaExceeded
  }

  refusalOfTopic(topic: string): Refusal | undefined {
    const { declarations } = this.#ports
    const name = queueOfTopic(topic)
    const queue =
      declarations.get(name) ??
      Iterator.from(declarations.all()).find(group => queueBase(group.name) === name)
    if (queue === undefined) return refusals.queueUnknown
    return isClosedToClients(queue) ? refusals.closedQueue : undefined
  }

  exceedsMaxBytes(message: Publication): boolean {
    const { topic } = message
    const name = isQueueFilter(topic) ? queueOfTopic(topic) : connectorOfEnvelope(topic)
    const queue = name === undefined ? undefined : this.#ports.declarations.get(name)
    if (queue?.maxBytes === undefined) return false
    if (isQueueFilter(topic) && (isClosedToClients(queue) || topicAckOf(topic) !== undefined)) return false
    return queuedBytes(message) > Math.ceil(queue.maxBytes / (queue.partitions ?? 1))
  }

  storeRefused(publisher: RefusedPublisher, message: Publication, error: string): Promise<boolean> {
    return this.#ports.deadLetters.storeRefused(publisher, message, error)
  }

  holdConsumers({ clientId, client }: Session): () => void {
    if (client !== undefined) this.#held.set(clientId, client)
    return () => {
      this.#held.delete(clientId)
      this.subscriptionsChanged(clientId)
    }
  }

  subscriptionsChanged(clientId: ClientId): void {
    const { connector, sessionOf } = this.#ports
    const session = sessionOf(clientId)
    const client = session?.client
    const active = this.#active.get(clientId) ?? new Map<string, ClientConsumer>()
    for (const [text, consumer] of active) {
      if (
        client === consumer.client &&
        consumer.isPermitted &&
        session?.subscriptions.get(text) !== undefined
      )
        continue
      active.delete(text)
      consumer.close()
    }
    if (client !== this.#held.get(clientId)) this.#held.delete(clientId)
    if (session !== undefined && client !== undefined && !this.#held.has(clientId)) {
      for (const [text, { subscriptionIdentifiers }] of session.subscriptions) {
        const filter = parseQueueFilter(text)
        if (filter === undefined || active.has(text) || !session.mayRead(aclTopicOf(filter.name))) continue
        active.set(text, new ClientConsumer(session, client, filter, subscriptionIdentifiers, connector))
      }
    }
    if (active.size > 0) this.#active.set(clientId, active)
    else this.#active.delete(clientId)
  }
}

/** The MQTT layer's port to durable queues. It attaches a consumer for each permitted queue subscription of a connected client. */
import type { ClientId } from '../../../core/ids.ts'
import { aclTopicOf, parseQueueFilter, queueNameOf } from '../../../core/queues/queue-names.ts'
import type { QueuePort } from '../../mqtt/queue-port.ts'
import type { Session } from '../../mqtt/session/session.ts'
import type { SessionClient } from '../../mqtt/session/session-client.ts'
import { ClientConsumer } from './client-consumer.ts'
import { handleTopicAck } from './queue-publish.ts'
import { QueueSession } from '../partition/queue-session.ts'
import { refusalOf, storedForm, unsubscribe } from './queue-subscribe.ts'
import type { QueueConnections } from '../consumers/queue-connections.ts'
import type { QueueRecords } from '../queue-records.ts'

interface ClientQueuesPorts {
  readonly declarations: QueueRecords
  readonly connector: QueueConnections
  /** The current epoch of the coordination store. */
  readonly epoch: () => number
  readonly sessionOf: (clientId: ClientId) => Session | undefined
}

export class ClientQueues implements QueuePort {
  readonly storedForm = storedForm
  readonly unsubscribe = unsubscribe
  readonly intercept: QueuePort['intercept'] = (...args) =>
    handleTopicAck(this.#ports.declarations, this.#ports.connector, ...args)
  readonly refusalOf: QueuePort['refusalOf'] = (...args) => refusalOf(this.#ports.declarations, ...args)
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
    return session instanceof QueueSession && session.disown(this.#ports.epoch())
  }

  isDisowned(clientId: ClientId): boolean {
    const session = this.#ports.sessionOf(clientId)
    return session instanceof QueueSession && session.isDisowned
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

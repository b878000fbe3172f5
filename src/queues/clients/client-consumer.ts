import type { NodeId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import { printable } from '../../../core/logging/printable.ts'
import type {
  StreamStart,
  Outcome,
  Delivery,
  MessageRef,
  QueueAttachment,
  QueueConsumer,
} from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { aclTopicOf, deliveredTopic, type QueueFilter } from '../../../core/queues/queue-names.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import type { Session } from '../../mqtt/session/session.ts'
import type { SessionClient } from '../../mqtt/session/session-client.ts'
import { encodeUserProperty } from '../../mqtt/wire/properties.ts'
import { ackProperties, messageIdOf } from './queue-publish.ts'
import { SessionDeliveries, type DeliveryOwner } from './session-deliveries.ts'
import type { QueueConnections } from '../consumers/queue-connections.ts'

/** The user property with a reader's start offset. Delivered messages carry it too, so that a reader can resume. */
export const OFFSET_PROPERTY = 'stream-offset'

/**
 * A client's subscription to a queue. Its unacknowledged messages belong to the queue and return there when the
 * connection ends.
 */
export class ClientConsumer implements QueueConsumer, DeliveryOwner {
  readonly clientId: string
  readonly nodeId: NodeId
  readonly credit: number
  readonly client: SessionClient
  readonly subscriptionIdentifiers: readonly number[]
  readonly start: StreamStart | undefined
  readonly #session: Session
  readonly #aclTopic: string
  readonly #filter: QueueFilter
  readonly #deliveries: SessionDeliveries
  readonly #attachment: QueueAttachment

  constructor(
    session: Session,
    client: SessionClient,
    filter: QueueFilter,
    subscriptionIdentifiers: readonly number[],
    connector: QueueConnections,
  ) {
    this.clientId = session.clientId
    this.nodeId = connector.nodeId
    this.client = client
    this.subscriptionIdentifiers = subscriptionIdentifiers
    this.#session = session
    this.#aclTopic = aclTopicOf(filter.name)
    this.#filter = filter
    this.#deliveries = session.queueDeliveries =
      session.queueDeliveries instanceof SessionDeliveries
        ? session.queueDeliveries
        : new SessionDeliveries(session)
    this.start = filter.sinceMs === undefined ? undefined : { sinceMs: filter.sinceMs }
    // A stream reader gets no wide window, because neither the queue's `inflightMax` nor a limit in bytes applies to it.
    const { inflightMax, standardWindow = inflightMax } = client
    const window = this.start === undefined ? inflightMax : standardWindow
    // The other half of the in-flight window is left for the client's other subscriptions.
    this.credit = Math.max(1, Math.floor(window / 2))
    this.#attachment = connector.connect(filter.name, this)
  }

  /** Checked for each message, because closing one revoked consumer can pass its messages to another that is not closed yet. */
  get isPermitted(): boolean {
    return this.#session.mayRead(this.#aclTopic)
  }

  canAccept(): boolean {
    return this.isPermitted && this.client.canSendAcknowledged() && this.#deliveries.hasRoom
  }

  deliver(delivery: Delivery): boolean {
    if (!this.isPermitted) return false
    const messageId = delivery.needsTopicAck === true ? messageIdOf(delivery) : undefined
    const publication = this.#withProperties(delivery)
    this.#deliveries.deliver({ owner: this, delivery, publication, messageId })
    return true
  }

  answered(delivery: MessageRef, reasonCode: number | undefined, error?: string): void {
    this.#attachment.settle(
      delivery,
      outcomeOf(reasonCode),
      error && printable(error, limits.deadLetterErrorLengthMax),
    )
  }

  /** Called when the connection, the subscription or the permission ends. */
  close(): void {
    this.#attachment.close()
    this.#deliveries.end(this)
  }

  #withProperties(delivery: Delivery): Publication {
    const { publication, attempt, offsetUs = 0, needsTopicAck } = delivery
    const { properties = NOTHING, topic } = publication
    const ids = needsTopicAck === true ? ackProperties(delivery, this.#filter.name) : NOTHING
    const property =
      attempt === 1
        ? FIRST_ATTEMPT
        : attempt > 0
          ? attemptProperty(attempt)
          : encodeUserProperty(OFFSET_PROPERTY, String(offsetUs))
    const hasNoOthers = properties.length === 0 && ids.length === 0
    return {
      ...publication,
      topic: deliveredTopic(topic, this.#filter),
      properties: hasNoOthers ? property : Buffer.concat([properties, property, ids]),
    }
  }
}

const NOTHING = new Uint8Array()
const FIRST_ATTEMPT = attemptProperty(1)

function attemptProperty(attempt: number): Uint8Array {
  return encodeUserProperty('attempt', String(attempt))
}

/** Maps a PUBACK reason code to an outcome. See `DeliveryOwner.answered`. */
function outcomeOf(reasonCode: number | undefined): Outcome {
  if (reasonCode === undefined) return 'too-large'
  if (reasonCode < 0x80) return 'done'
  return reasonCode === reason.payloadFormatInvalid ? 'reject' : 'again'
}

import { GrapevineError } from '../../core/errors.ts'
import { topicFilterFault } from '../../core/topic.ts'
import type { LocalPublisher, Refusal } from '../../core/ports/local-publisher.ts'
import { invalidMessage, publicationOf, type OutgoingMessage } from '../mqtt/in-process/messages.ts'
import { nodeUnavailable } from '../mqtt/in-process/ordered-publisher.ts'
import { sources, type PublishSource } from '../mqtt/publish-origin.ts'
import type { MqttBroker } from '../mqtt/mqtt-broker.ts'
import { describeReason, reason } from '../mqtt/reason-codes.ts'
import { isMalformedFilter, parseFilter } from '../mqtt/session/shared-filter.ts'
import { HandlerSubscription, type SubscriptionPorts } from './handler-subscription.ts'
import type { MessageHandler, Messaging, SubscribeOptions, Subscription } from './messaging-api.ts'

interface MessagingPorts extends Pick<SubscriptionPorts, 'clock' | 'random' | 'logger'> {
  /** `publish` and `subscribe` wait for this promise, which never rejects. */
  readonly ready: Promise<void>
}

const STOPPED = 'it has been stopped'
const FILTER_BYTES_MAX = 65_535

const EMBEDDED = { source: sources.embedded }

type Broker = Pick<MqttBroker, 'sessions' | 'slow' | 'ingress' | 'publications' | 'timeline'>

/** Each subscription has an in-process client of its own, because it stops reading while messages wait for its handler. */
export class NodeMessaging implements Messaging {
  readonly #ports: SubscriptionPorts
  readonly #broker: Broker
  readonly #source: PublishSource
  /** Resolves when the node is ready or stopped. */
  readonly #started = Promise.withResolvers<void>()
  readonly #subscriptions = new Set<HandlerSubscription>()
  #publisher: LocalPublisher | undefined
  #isClosed = false

  constructor(broker: Broker, { ready, ...ports }: MessagingPorts, source: PublishSource = sources.embedded) {
    const { sessions, slow } = broker
    this.#ports = {
      ...ports,
      accept: stream => sessions.accept(stream),
      isDraining: () => sessions.drainsInProcess,
      releasePublishers: clientId => {
        const session = sessions.held.get(clientId)
        if (session !== undefined) slow.timeOut(session)
      },
    }
    this.#broker = broker
    this.#source = source
    void ready.then(this.#started.resolve)
  }

  async publish(message: OutgoingMessage): Promise<void> {
    const { ingress, publications, timeline } = this.#broker
    const publication = publicationOf(message, timeline.now())
    const fault = ingress.validate(EMBEDDED, publication)
    if (fault !== undefined) throw errorOf(fault)
    await this.#started.promise
    if (this.#isClosed) throw nodeUnavailable(STOPPED)
    if (this.#publisher?.isClosed !== false) this.#publisher = publications.open(this.#source)
    const refusal = await this.#publisher.publish(publication)
    if (refusal === undefined) return
    const detail = `${describeReason(refusal.reasonCode)}: ${refusal.detail}`
    throw new GrapevineError('MESSAGE_REFUSED', `the broker refused the message with ${detail}`)
  }

  async subscribe(
    filter: string,
    handler: MessageHandler,
    { qos = 1, concurrency = 1 }: SubscribeOptions = {},
  ): Promise<Subscription> {
    const fault = filterFault(filter)
    if (fault !== undefined)
      throw new GrapevineError('TOPIC_INVALID', `cannot subscribe: the filter ${fault}`)
    if (typeof handler !== 'function') throw new TypeError('the handler must be a function')
    if (![0, 1, 2].includes(qos)) throw new TypeError('qos must be 0, 1 or 2')
    if (!Number.isInteger(concurrency) || concurrency < 1)
      throw new TypeError('concurrency must be a positive integer')
    await this.#started.promise
    if (this.#isClosed) throw nodeUnavailable(STOPPED)
    const subscription = new HandlerSubscription(this.#ports, { filter, handler, qos, concurrency })
    this.#subscriptions.add(subscription)
    const unsubscribe = (): Promise<void> => {
      this.#subscriptions.delete(subscription)
      return subscription.close('the subscription has ended')
    }
    try {
      await subscription.open()
    } catch (error) {
      await unsubscribe()
      throw error
    }
    return { unsubscribe }
  }

  /** Ends all subscriptions and rejects pending and later calls. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#started.resolve()
    this.#publisher?.close(STOPPED)
    await Promise.all([...this.#subscriptions].map(subscription => subscription.close(STOPPED)))
  }
}

function errorOf({ reasonCode, detail }: Refusal): GrapevineError {
  const isTopicFault = reasonCode === reason.topicNameInvalid || reasonCode === reason.notAuthorized
  return isTopicFault
    ? new GrapevineError('TOPIC_INVALID', `cannot publish: ${detail}`)
    : invalidMessage(detail)
}

/** Returns why the filter is malformed, or undefined. The broker would close the connection for such a filter. */
function filterFault(filter: string): string | undefined {
  if (typeof filter !== 'string') return 'must be a string'
  if (Buffer.byteLength(filter) > FILTER_BYTES_MAX) return 'is too long'
  if (filter.includes('\u0000')) return 'contains U+0000'
  if (!isMalformedFilter(filter, 5)) return undefined
  const parsed = parseFilter(filter)
  return parsed === undefined
    ? 'must have the form $share/GROUP/FILTER'
    : topicFilterFault(parsed.filter, Infinity)
}

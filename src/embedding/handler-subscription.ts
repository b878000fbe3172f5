/**
 * Feeds one subscription's messages to a handler, and subscribes again if the broker closes the connection.
 *
 * While messages wait for the handler, the connection is not read, so the broker treats it like any slow subscriber. Invariant: at most
 * `concurrency` calls of the handler are running, across reconnects too.
 */
import { GrapevineError } from '../../core/errors.ts'
import type { ClientId } from '../../core/ids.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { QoS } from '../../core/qos.ts'
import { InProcessClient, type InProcessPorts } from '../mqtt/in-process/in-process-client.ts'
import type { ReceivedMessage } from '../mqtt/in-process/messages.ts'
import { reason } from '../mqtt/reason-codes.ts'
import { describeThrown } from './describe-thrown.ts'
import type { MessageHandler } from './messaging-api.ts'

export interface SubscriptionPorts extends InProcessPorts {
  readonly logger: Logger
  /** True while the node is draining, and so refuses new connections. */
  isDraining(): boolean
  /** Stops the client's backlog from pausing publishers, until the client has caught up. */
  releasePublishers(clientId: ClientId): void
}

interface SubscriptionSettings {
  readonly filter: string
  readonly handler: MessageHandler
  readonly qos: QoS
  readonly concurrency: number
}

interface Delivery {
  readonly message: ReceivedMessage
  readonly acknowledge: (reasonCode: number) => void
}

const RESUBSCRIBE_DELAY_MS = 1000
const STALL_CHECK_INTERVAL_MS = 500
/** Once a handler has made no progress for this long, its backpressure on publishers is lifted. */
const STALL_MS = 1000
const STALL_WARNING_MS = 60_000

const REFUSALS: Readonly<Record<number, string>> = {
  [reason.unspecifiedError]:
    '0x80 Unspecified error: too few nodes confirmed it (routing.subackBarrier); retry later',
  [reason.implementationSpecificError]: '0x83 Implementation specific error: a queue needs qos 1 or 2',
  [reason.topicFilterInvalid]:
    '0x8F Topic filter invalid: the queue does not exist, or the filter exceeds mqtt.topicLevelsMax',
  [reason.quotaExceeded]: '0x97 Quota exceeded: the filter exceeds sessions.wildcardLevelsMax',
  [reason.sharedSubscriptionsNotSupported]:
    '0x9E Shared subscriptions not supported: see mqtt.sharedAvailable',
  [reason.wildcardSubscriptionsNotSupported]:
    '0xA2 Wildcard subscriptions not supported: see mqtt.wildcardAvailable',
}

export class HandlerSubscription {
  readonly #ports: SubscriptionPorts
  readonly #settings: SubscriptionSettings
  readonly #failures: ThrottledLog
  #client: InProcessClient | undefined
  #waiting: Delivery[] = []
  #runningCount = 0
  /** When the handler last started or finished a message. */
  #progressAtMs = 0
  #stallCheck: Timer | undefined
  #resubscribe: Timer | undefined
  /** False from `open` until just after SUBACK. Meanwhile messages are buffered without pausing the connection, so SUBACK can arrive. */
  #isSubscribed = false
  #isClosed = false

  constructor(ports: SubscriptionPorts, settings: SubscriptionSettings) {
    this.#ports = ports
    this.#settings = settings
    this.#failures = new ThrottledLog(ports.clock, (error, count) => {
      ports.logger.error('a node.subscribe() handler threw an error', {
        event: 'embedding.handler-failed',
        filter: settings.filter,
        error,
        count,
      })
    })
  }

  /** Connects and subscribes. On failure the connection is closed. */
  async open(): Promise<void> {
    const { filter, qos } = this.#settings
    this.#isSubscribed = false
    const client = new InProcessClient(this.#ports, {
      onMessage: (message, acknowledge) => {
        this.#waiting.push({ message, acknowledge })
        this.#dispatch()
      },
      onLost: error => {
        if (this.#isSubscribed) this.#onLost(error)
      },
    })
    this.#client = client
    const reasonCode = await client.subscribe(filter, qos)
    if (reasonCode >= reason.unspecifiedError) {
      await client.close('the subscription was refused')
      const detail = REFUSALS[reasonCode] ?? `reason code 0x${reasonCode.toString(16)}`
      throw new GrapevineError('SUBSCRIPTION_REFUSED', `the broker refused the subscription with ${detail}`)
    }
    // Deferred, so that `node.subscribe()` resolves before the handler is first called.
    this.#ports.clock.defer(() => {
      this.#isSubscribed = true
      if (client.isClosed) this.#scheduleResubscribe()
      this.#dispatch()
    })
  }

  async close(detail: string): Promise<void> {
    this.#isClosed = true
    this.#waiting = []
    this.#stallCheck?.cancel()
    this.#resubscribe?.cancel()
    await this.#client?.close(detail)
  }

  #dispatch(): void {
    if (!this.#isSubscribed) return
    while (this.#runningCount < this.#settings.concurrency) {
      const next = this.#waiting.shift()
      if (next === undefined) break
      void this.#run(next)
    }
    if (this.#waiting.length > 0) this.#client?.pause()
    else this.#client?.resume()
  }

  async #run({ message, acknowledge }: Delivery): Promise<void> {
    const { clock } = this.#ports
    const { handler } = this.#settings
    this.#runningCount++
    this.#progressAtMs = clock.now()
    this.#stallCheck ??= clock.schedule(STALL_CHECK_INTERVAL_MS, () => this.#checkStall(false))
    // The async wrapper turns a synchronous throw into a rejection, so `#dispatch` does not recurse per message.
    const reasonCode = await (async () => handler(message))().then(
      () => reason.success,
      (error: unknown) => {
        this.#failures.note(describeThrown(error))
        return reason.unspecifiedError
      },
    )
    acknowledge(reasonCode)
    this.#runningCount--
    this.#progressAtMs = clock.now()
    this.#dispatch()
  }

  #checkStall(wasLogged: boolean): void {
    const { clock, logger } = this.#ports
    this.#stallCheck = undefined
    if (this.#runningCount === 0) return
    const stalledMs = clock.now() - this.#progressAtMs
    if (stalledMs >= STALL_MS && this.#client !== undefined)
      this.#ports.releasePublishers(this.#client.clientId)
    const isOverdue = stalledMs >= STALL_WARNING_MS
    if (isOverdue && !wasLogged)
      logger.warn('a node.subscribe() handler has not returned for a minute; give its work a timeout', {
        event: 'embedding.handler-stalled',
        filter: this.#settings.filter,
      })
    this.#stallCheck = clock.schedule(STALL_CHECK_INTERVAL_MS, () => this.#checkStall(isOverdue))
  }

  #onLost(error: GrapevineError): void {
    if (!this.#ports.isDraining())
      this.#ports.logger.warn(
        'a node.subscribe() subscription was interrupted and misses messages until it is restored',
        { event: 'embedding.subscription-interrupted', filter: this.#settings.filter, error: error.message },
      )
    this.#scheduleResubscribe()
  }

  #scheduleResubscribe(): void {
    if (this.#isClosed) return
    this.#resubscribe = this.#ports.clock.schedule(RESUBSCRIBE_DELAY_MS, () => {
      if (this.#ports.isDraining()) this.#scheduleResubscribe()
      else this.open().catch(() => this.#scheduleResubscribe())
    })
  }
}

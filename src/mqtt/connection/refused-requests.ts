import { LogBudget } from '../../../core/logging/log-budget.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { LogEvent, Logger } from '../../../core/ports/logger.ts'
import type { ClientEvents } from '../../../core/ports/operator/client-events.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { reason } from '../reason-codes.ts'
import { unsupportedFeatureOf } from '../unsupported-prefixes.ts'
import type { ClientIdentity } from './connection-roles.ts'
import { loggedName } from '../client-warning.ts'

type Requester = Pick<ClientIdentity, 'clientId' | 'username' | 'remote'>

const MINUTE_MS = 60_000
const UNREADABLE = 'the ACL does not let the client read any matching topic'

/** Explanations by SUBACK reason code, for filters other than queue filters. */
const subscriptionRefusals: Readonly<Partial<Record<number, string>>> = {
  [reason.notAuthorized]: UNREADABLE,
  [reason.topicFilterInvalid]:
    'the filter is not valid, has a control character (mqtt.allowControlCharacters), or has more levels than mqtt.topicLevelsMax',
  [reason.sharedSubscriptionsNotSupported]: 'mqtt.sharedAvailable is false',
  [reason.wildcardSubscriptionsNotSupported]: 'mqtt.wildcardAvailable is false',
}
const queueRefusals: typeof subscriptionRefusals = {
  [reason.notAuthorized]: UNREADABLE,
  [reason.topicFilterInvalid]: 'there is no such queue, or it has no such filter',
  [reason.implementationSpecificError]:
    'queue subscriptions require QoS 1 or 2 without No Local, MQTT 5 if the queue has ackTopics, and $stream/ if it has streamOnly',
}

export function explainRefusal(filter: string, reasonCode: number): string {
  if (reasonCode === reason.topicFilterInvalid && unsupportedFeatureOf(filter) !== undefined)
    return 'subscriptions to $exclusive/ and $delayed/ are not supported; see mqtt.onUnsupportedPrefix'
  return (
    (isQueueFilter(filter) ? queueRefusals : subscriptionRefusals)[reasonCode] ??
    'the session has reached sessions.subscriptionsMax or sessions.wildcardLevelsMax, or its tenant its share of filters'
  )
}

/**
 * Logs the first unauthorized publishes and refused subscriptions of each minute. The client stays connected and may not learn the reason:
 * QoS 0 has no acknowledgement, and MQTT 3.1.1 has no reason codes.
 */
export class RefusedRequests {
  readonly #clock: Clock
  readonly #logger: Logger
  readonly #events: ClientEvents | undefined
  #first = new LogBudget()
  #endsAtMs = -Infinity
  #more = 0

  constructor(clock: Clock, logger: Logger, events?: ClientEvents) {
    this.#clock = clock
    this.#logger = logger
    this.#events = events
  }

  publication(client: Requester, topic: string): void {
    const { clientId = '', username, remote } = client
    this.#events?.record({ kind: 'publish-denied', clientId, username, remote, topic })
    const message = 'a message was dropped: the client may not publish to this topic'
    this.#note('client.publish-denied', message, client, { topic })
  }

  invalidPublication(client: Requester, topic: string, detail: string): void {
    this.#note('client.publish-invalid', `a message was refused: ${detail}`, client, { topic })
  }

  subscription(client: Requester, filter: string, reasonCode: number): void {
    // Other quota refusals have their own log line, `client.subscription-limit`.
    if (reasonCode === reason.quotaExceeded && !isQueueFilter(filter)) return
    const message = `a subscription was refused: ${explainRefusal(filter, reasonCode)}`
    this.#note('client.subscription-refused', message, client, { filter })
  }

  deniedByService(client: Requester, filter: string): void {
    const message = 'a subscription was refused: the authorization service does not allow it'
    this.#note('client.subscription-refused', message, client, { filter })
  }

  /** Logs an entry of `sessions.autoSubscribe` whose placeholders cannot be filled. */
  template(client: Requester, filter: string): void {
    const message =
      'an automatic subscription was refused: the client id or authenticated user name is missing, begins with $, contains /, + or #, or makes the filter invalid'
    this.#note('client.subscription-refused', message, client, { filter })
  }

  /** Logs a filter for which the ACL lets the client read no matching topic. Called only if the subscription is granted. */
  unreadable(client: Requester, filter: string): void {
    const message = `a subscription will receive no messages: ${UNREADABLE}`
    this.#note('client.subscription-unreadable', message, client, { filter })
  }

  exclusive(client: Requester, filter: string): void {
    const message =
      'exclusive subscriptions are not supported: the filter matches only topics that begin with $exclusive/'
    this.#note('client.exclusive-subscription-unsupported', message, client, { filter })
  }

  #note(event: LogEvent, message: string, client: Requester, what: Readonly<Record<string, string>>): void {
    const nowMs = this.#clock.now()
    if (nowMs >= this.#endsAtMs) {
      if (this.#more > 0)
        this.#logger.warn('more client requests were refused', {
          event: 'client.more-requests-refused',
          count: this.#more,
        })
      this.#endsAtMs = nowMs + MINUTE_MS
      this.#first = new LogBudget()
      this.#more = 0
    }
    const { clientId = '', username: user, remote } = client
    if (!this.#first.take(clientId)) {
      this.#more++
      return
    }
    const names = { clientId, ...(user !== undefined && { user }), remote, ...what }
    const fields = Object.entries(names).map(([name, text]) => [name, loggedName(text)])
    this.#logger.warn(message, { event, ...(Object.fromEntries(fields) as Record<string, string>) })
  }
}

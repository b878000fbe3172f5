/** The checks and effects of one subscription, whether a SUBSCRIBE, `sessions.autoSubscribe` or an operator requests it. */
import { limits } from '../../../core/limits.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import type { SubscriptionRecord } from '../../../core/ports/storage/session-journal.ts'
import type { QoS } from '../../../core/qos.ts'
import { isQueueFilter, withoutOption } from '../../../core/queues/queue-names.ts'
import { hasWildcard, isSharedFilter, isTooLong, topicFilterFault } from '../../../core/topic.ts'
import type { ClientIdentity } from '../connection/connection-roles.ts'
import type { RefusedRequests } from '../connection/refused-requests.ts'
import { isRefusedText } from '../control-characters.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { QueuePort } from '../queue-port.ts'
import { reason } from '../reason-codes.ts'
import type { RetainedDelivery } from '../retained/retained-delivery.ts'
import type { RetainedReplay } from '../retained/retained-replay.ts'
import type { Session } from '../session/session.ts'
import { parseFilter } from '../session/shared-filter.ts'
import { unsupportedFeatureOf } from '../unsupported-prefixes.ts'
import type { RequestedSubscription } from '../wire/control-decoder.ts'

/** The Retain Handling value that requests retained messages only if the subscription is new (MQTT 5 section 3.8.3.1). */
const SEND_IF_NEW = 1
const DO_NOT_SEND = 2

export interface Subscriber extends Pick<
  ClientIdentity,
  'clientId' | 'username' | 'remote' | 'tenant' | 'version'
> {
  readonly isBridge: boolean
  readonly services: Pick<
    MqttServices,
    'barrier' | 'clock' | 'events' | 'interest' | 'options' | 'overQuota' | 'stats'
  > & {
    readonly queues?: QueuePort | undefined
    readonly refused: RefusedRequests
  }
}

export interface GrantedSubscription {
  /** The filter as stored, including any `$share/…` prefix. */
  readonly text: string
  readonly qos: QoS
  readonly subscription: LocalSubscription
  /** The subscription that it replaced. */
  readonly before: LocalSubscription | undefined
  readonly sendsRetained: boolean
}

interface SubscriptionRequest extends RequestedSubscription, Pick<SubscriptionRecord, 'isRetainedPending'> {
  /** Overrides `MqttOptions.refuseUnreadable`. */
  readonly refuseUnreadable?: boolean
}

/** Adds or replaces a subscription, or returns the SUBACK reason code that refuses it. A tenant's filter must be a full one. */
export function grantSubscription(
  subscriber: Subscriber,
  session: Session,
  requested: SubscriptionRequest,
  subscriptionIdentifier?: number,
): GrantedSubscription | number {
  const { topic: text, qos, nl, rap, isRetainedPending } = requested
  const { services, isBridge } = subscriber
  const queues = isQueueFilter(text) ? services.queues : undefined
  const code = isRefusedText(text, services.options)
    ? reason.topicFilterInvalid
    : queues === undefined
      ? refusalOf(subscriber, session, requested)
      : queues.refusalOf(session, subscriber.version, requested)
  if (code !== undefined) {
    services.refused.subscription(subscriber, text, code)
    return code
  }
  if (unsupportedFeatureOf(text) === 'exclusive') services.refused.exclusive(subscriber, text)
  queues?.unsubscribe(session, text, text)
  const before = session.subscriptions.get(text)
  const subscription = session.subscriptions.add({
    filter: text,
    qos,
    noLocal: nl || (isBridge && !isSharedFilter(text)),
    retainAsPublished: rap || isBridge,
    subscriptionIdentifier,
    ...(isRetainedPending && { isRetainedPending }),
  })
  const sendsRetained = shouldSendRetained(requested, subscription, before === undefined)
  return { text, qos: queues === undefined ? qos : 1, subscription, before, sendsRetained }
}

/** Returns the text under which the session has this filter, with any consumer group or offset. Packed subscriptions stay packed. */
export function storedFilter({ subscriptions }: Session, filter: string): string | undefined {
  if (!subscriptions.isPacked && !isQueueFilter(filter)) return subscriptions.get(filter) && filter
  for (const [text] of subscriptions) if (text === filter || withoutOption(text) === filter) return text
  return undefined
}

/** Call with the replays that `delivery` has just begun to hold. Returns the function that starts or drops them after the barrier. */
export function retainedStarter(
  { services: { barrier, clock } }: Subscriber,
  session: Session,
  delivery: RetainedDelivery | undefined,
  replays: readonly RetainedReplay[],
): ((isGranted: boolean) => void) | undefined {
  if (delivery === undefined || replays.length === 0) return undefined
  for (const { subscription } of replays) session.client?.liveTopics?.forget(subscription.filter)
  const subscribedAtMs = clock.now()
  return isGranted => {
    const delayMs = barrier.isAppliedUpTo(subscribedAtMs) ? 0 : limits.retainedUnconfirmedMs
    const routedFromMs = Math.ceil(clock.now() + delayMs)
    for (const { subscription } of replays) subscription.routedFromMs = routedFromMs
    delivery.release(replays, isGranted)
  }
}

/** Reports a subscription, or without `qos` its removal. */
export function emitChange(
  { services }: Subscriber,
  { clientId }: Session,
  filter: string,
  qos: QoS | undefined,
): void {
  services.events?.record({ kind: qos === undefined ? 'unsubscribed' : 'subscribed', clientId, filter, qos })
}

/** Returns the SUBACK reason code for refusing a filter, or undefined to grant it. */
function refusalOf(
  subscriber: Subscriber,
  session: Session,
  requested: SubscriptionRequest,
): number | undefined {
  const { tenant } = subscriber
  const { options, refused, interest } = subscriber.services
  const { topic: text, refuseUnreadable = options.refuseUnreadable } = requested
  const { subscriptions } = session
  const parsed = parseFilter(text)
  if (parsed === undefined) return reason.topicFilterInvalid
  const { filter, group } = parsed
  // A queue filter reaches this point only inside `$share/…` or if `services.queues` is absent. Both are refused.
  if (isQueueFilter(filter)) return reason.topicFilterInvalid
  // A tenant's prefix adds two levels, and may make the filter too long to store.
  const isTenant = tenant !== undefined
  if (
    topicFilterFault(filter, options.topicLevelsMax + (isTenant ? 2 : 0)) !== undefined ||
    (isTenant && isTooLong(text))
  )
    return reason.topicFilterInvalid
  if (options.onUnsupportedPrefix !== 'accept' && unsupportedFeatureOf(text) !== undefined)
    return reason.topicFilterInvalid
  if (group !== undefined && !options.sharedAvailable) return reason.sharedSubscriptionsNotSupported
  if (hasWildcard(filter) && !options.wildcardAvailable) return reason.wildcardSubscriptionsNotSupported
  if (!session.rights.maySubscribe(filter, group)) return reason.notAuthorized
  if (!session.rights.mayReadSome(filter)) {
    if (refuseUnreadable) return reason.notAuthorized
    refused.unreadable(subscriber, text)
  }
  if (subscriptions.get(text) !== undefined) return undefined
  const exceedsShare = isTenant && interest.exceedsShare?.(tenant, filter, group) === true
  if (!exceedsShare && subscriptions.hasRoomFor(filter)) return undefined
  return overQuota(subscriber, session)
}

export function overQuota({ services }: Subscriber, { clientId }: Session): number {
  services.stats.subscriptionsOverQuota++
  services.overQuota.note(clientId)
  return reason.quotaExceeded
}

/** True if retained messages are sent [MQTT-3.3.1-9] … [MQTT-3.3.1-11]; never for shared or queue subscriptions. */
function shouldSendRetained(
  { rh, topic }: RequestedSubscription,
  { group }: LocalSubscription,
  isNew: boolean,
): boolean {
  return group === undefined && !isQueueFilter(topic) && rh !== DO_NOT_SEND && (rh !== SEND_IF_NEW || isNew)
}

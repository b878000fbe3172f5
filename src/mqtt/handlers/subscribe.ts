import { limits } from '../../../core/limits.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import type { SubscriptionRecord } from '../../../core/ports/storage/session-journal.ts'
import type { QoS } from '../../../core/qos.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { hasWildcard, isSharedFilter, isTooLong, topicFilterFault } from '../../../core/topic.ts'
import { fullFilter } from '../../../core/directory/tenant-names.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import { BARRIER_PROPERTY, barrierLevelOf, type BarrierLevel } from '../connection/barrier-level.ts'
import { malformed, protocolError, reason } from '../reason-codes.ts'
import type { RetainedReplay } from '../retained/retained-replay.ts'
import type { Session } from '../session/session.ts'
import { isMalformedFilter, parseFilter } from '../session/shared-filter.ts'
import type { RequestedSubscription, SubscribePacket, UnsubscribePacket } from '../wire/control-decoder.ts'
import { encodeSuback, encodeUnsuback, subackBytes } from '../wire/control-encoder.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import { packetType, type PacketFault } from '../wire/packet-types.ts'
import { userPropertiesNamed } from '../wire/properties.ts'
import type { ClientIdentity, SessionConnection } from '../connection/connection-roles.ts'
import type { ConnectionServices } from '../connection/connection-services.ts'
import type { RetainedDelivery } from '../retained/retained-delivery.ts'

/** How often an UNSUBSCRIBE checks whether its subscription has read a shared retained index. */
const FIRST_BATCH_RETRY_MS = 10

export interface SubscribingConnection extends SessionConnection, ClientIdentity {
  readonly isBridge: boolean
  readonly pendingRetained: RetainedDelivery | undefined
  retainedDelivery(session: Session): RetainedDelivery
  readonly services: Pick<
    ConnectionServices,
    | 'barrier'
    | 'clock'
    | 'events'
    | 'interest'
    | 'journal'
    | 'options'
    | 'overQuota'
    | 'ownership'
    | 'queues'
    | 'refused'
    | 'stats'
  >
}

/** The Retain Handling value that requests retained messages only if the subscription is new (MQTT 5 section 3.8.3.1). */
const SEND_IF_NEW = 1
const DO_NOT_SEND = 2

interface CreatedSubscription {
  readonly index: number
  readonly text: string
  readonly subscription: LocalSubscription
  readonly before: LocalSubscription | undefined
}

/** The effects of a SUBSCRIBE whose SUBACK has not been sent yet. */
interface Subscribed {
  readonly slot: AcknowledgementSlot
  readonly codes: number[]
  readonly created: readonly CreatedSubscription[]
  /** Starts the new queue consumers and, unless the subscriptions were rolled back, their retained messages. Runs after SUBACK. */
  readonly begin: ((isGranted?: boolean) => void) | undefined
}

/**
 * Handles SUBSCRIBE. Each filter is granted or refused individually. SUBACK waits until the subscriptions have propagated
 * as far as the barrier level requires, or the barrier times out. For a journaled session it also waits for the commit.
 */
export function handleSubscribe(
  connection: SubscribingConnection,
  packet: SubscribePacket,
): SinkAction | PacketFault {
  const { session, services } = connection
  if (session === undefined) return 'closed'
  if (!services.ownership.mayAcknowledge()) {
    connection.awaitWake()
    return 'retry'
  }
  const { properties, subscriptionIdentifier, messageId: packetId } = packet
  const fault = faultOfFilters(
    connection,
    packet.subscriptions.map(({ topic }) => topic),
  )
  if (fault !== undefined) return fault
  // Undefined unless the packet has a queue filter.
  const queues = packet.subscriptions.some(({ topic }) => isQueueFilter(topic)) ? services.queues : undefined
  const { tenant } = connection
  const given = queues?.storedForm(packet) ?? packet.subscriptions
  const subscriptions =
    tenant === undefined
      ? given
      : given.map(requested => ({ ...requested, topic: fullFilter(tenant, requested.topic) }))
  if (subscriptions.some(({ topic, nl }) => nl && topic.startsWith('$share/'))) {
    return protocolError('No Local on a shared subscription') // [MQTT-3.8.3-4]
  }
  const asked = userPropertiesNamed(BARRIER_PROPERTY, properties, packetType.subscribe)
  const barrier = barrierLevelOf(asked, services.options.subackBarrier)
  const startConsumers = queues?.holdConsumers(session)
  const retained: RetainedReplay[] = []
  const created: CreatedSubscription[] = []
  const codes = subscriptions.map((requested, i) => {
    if (barrier === undefined) return reason.implementationSpecificError
    if (i >= limits.filtersPerSubscribeMax) return overQuota(connection, session)
    const { topic, qos } = requested
    const isQueue = isQueueFilter(topic)
    const code =
      queues !== undefined && isQueue
        ? queues.refusalOf(session, connection.version, requested)
        : refusalOf(connection, session, topic)
    if (code !== undefined) {
      services.refused.subscription(connection, topic, code)
      return code
    }
    queues?.unsubscribe(session, topic, topic)
    const before = session.subscriptions.get(topic)
    const subscription = subscribe(session, requested, connection.isBridge, subscriptionIdentifier)
    // Queue subscriptions need no routes, so they do not wait for the barrier.
    if (!isQueue) created.push({ index: i, text: topic, subscription, before })
    emitChange(connection, session, topic, qos)
    if (shouldSendRetained(requested, subscription, before === undefined))
      retained.push(connection.retainedDelivery(session).hold(subscription))
    return isQueue ? 1 : qos
  })
  const slot = connection.openSlot(0, packetId, encodeSuback(connection.version, packetId, codes))
  if (session.isJournaled) slot.requireCommitted(services.journal.appended)
  for (const { subscription } of retained) session.client?.liveTopics?.forget(subscription.filter)
  const subscribedAtMs = services.clock.now()
  const begin =
    retained.length === 0
      ? startConsumers
      : (isGranted = true): void => {
          startConsumers?.()
          const delayMs = services.barrier.isAppliedUpTo(subscribedAtMs) ? 0 : limits.retainedUnconfirmedMs
          const routedFromMs = Math.ceil(services.clock.now() + delayMs)
          for (const { subscription } of retained) subscription.routedFromMs = routedFromMs
          for (const replay of retained) connection.pendingRetained?.release(replay, isGranted)
        }
  slot.afterwards = begin
  if (barrier === undefined || barrier === 'local' || created.length === 0) connection.slotReady()
  else awaitBarrier(connection, session, barrier, { slot, codes, created, begin })
  return 'continue'
}

/** Returns a fault, before any change is made, if a filter is malformed or the response would be too large. */
function faultOfFilters(
  connection: SubscribingConnection,
  filters: readonly string[],
): PacketFault | undefined {
  if (filters.some(filter => isMalformedFilter(filter, connection.version)))
    return malformed('malformed topic filter') // [MQTT-4.7.1-1] [MQTT-4.7.3-1] [MQTT-4.8.2-2]
  return connection.oversizeFault(subackBytes(filters.length))
}

/**
 * Holds SUBACK until the subscriptions have propagated to `level`. On timeout, `settled` grants them anyway; the other
 * levels roll them back and report 0x80 Unspecified error (PROTOCOL 1.4).
 */
function awaitBarrier(
  connection: SubscribingConnection,
  session: Session,
  level: Exclude<BarrierLevel, 'local'>,
  { slot, codes, created, begin }: Subscribed,
): void {
  const { services, version } = connection
  slot.expect()
  const timeoutMs = level === 'settled' ? limits.settledMs : services.options.barrierTimeoutMs
  services.barrier.whenApplied(level, timeoutMs, isApplied => {
    if (!isApplied && level === 'settled') {
      services.stats.subacksUnsettled++
    } else if (!isApplied) {
      services.stats.barriersMissed++
      for (const { index, text, subscription, before } of created) {
        codes[index] = reason.unspecifiedError
        // Skip a subscription that has since been replaced or removed.
        if (session.subscriptions.get(text) !== subscription) continue
        if (before === undefined) session.subscriptions.remove(text)
        else session.subscriptions.add(recordOf(text, before))
        emitChange(connection, session, text, before?.qos)
      }
      slot.bytes = encodeSuback(version, slot.packetId, codes)
      slot.afterwards = () => begin?.(false)
      if (session.isJournaled) slot.requireCommitted(services.journal.appended)
    }
    slot.settle()
  })
}

function emitChange(
  { services }: SubscribingConnection,
  { clientId }: Session,
  filter: string,
  qos: QoS | undefined,
): void {
  services.events?.record({ kind: qos === undefined ? 'unsubscribed' : 'subscribed', clientId, filter, qos })
}

function recordOf(text: string, subscription: LocalSubscription): SubscriptionRecord {
  const { qos, noLocal, retainAsPublished, subscriptionIdentifiers } = subscription
  return { filter: text, qos, noLocal, retainAsPublished, subscriptionIdentifier: subscriptionIdentifiers[0] }
}

/** Returns the SUBACK reason code for refusing a filter, or undefined to grant it. */
function refusalOf(connection: SubscribingConnection, session: Session, text: string): number | undefined {
  const { tenant } = connection
  const { options, refused, interest } = connection.services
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
  if (group !== undefined && !options.sharedAvailable) return reason.sharedSubscriptionsNotSupported
  if (hasWildcard(filter) && !options.wildcardAvailable) return reason.wildcardSubscriptionsNotSupported
  if (!session.rights.maySubscribe(filter, group)) return reason.notAuthorized
  if (!session.rights.mayReadSome(filter)) {
    if (options.refuseUnreadable) return reason.notAuthorized
    refused.unreadable(connection, text)
  }
  if (subscriptions.get(text) !== undefined) return undefined
  const exceedsShare = isTenant && interest.exceedsShare?.(tenant, filter, group) === true
  if (!exceedsShare && subscriptions.hasRoomFor(filter)) return undefined
  return overQuota(connection, session)
}

function overQuota({ services }: SubscribingConnection, { clientId }: Session): number {
  services.stats.subscriptionsOverQuota++
  services.overQuota.note(clientId)
  return reason.quotaExceeded
}

function subscribe(
  session: Session,
  { topic, qos, nl, rap }: RequestedSubscription,
  isBridge: boolean,
  subscriptionIdentifier: number | undefined,
): LocalSubscription {
  return session.subscriptions.add({
    filter: topic,
    qos,
    noLocal: nl || (isBridge && !isSharedFilter(topic)),
    retainAsPublished: rap || isBridge,
    subscriptionIdentifier,
  })
}

/** True if retained messages are sent [MQTT-3.3.1-9] … [MQTT-3.3.1-11]; never for shared or queue subscriptions. */
function shouldSendRetained(
  { rh, topic }: RequestedSubscription,
  { group }: LocalSubscription,
  isNew: boolean,
): boolean {
  return group === undefined && !isQueueFilter(topic) && rh !== DO_NOT_SEND && (rh !== SEND_IF_NEW || isNew)
}

/**
 * Handles UNSUBSCRIBE. The filter matches no new messages [MQTT-3.10.4-2]. Messages already in the session's queue, and at most one batch
 * of retained messages, are still delivered. A durable queue's unsent messages are not.
 */
export function handleUnsubscribe(
  connection: SubscribingConnection,
  { unsubscriptions, messageId: packetId }: UnsubscribePacket,
): SinkAction | PacketFault {
  const { session, services } = connection
  if (session === undefined) return 'closed'
  if (!services.ownership.mayAcknowledge()) {
    connection.awaitWake()
    return 'retry'
  }
  const fault = faultOfFilters(connection, unsubscriptions)
  if (fault !== undefined) return fault
  const { tenant } = connection
  const filters = unsubscriptions.map(given => (tenant === undefined ? given : fullFilter(tenant, given)))
  if (connection.pendingRetained?.awaitFirstBatches(filters) === true) {
    services.clock.schedule(FIRST_BATCH_RETRY_MS, () => connection.continueReading())
    return 'retry'
  }
  const codes = filters.map(filter => {
    const parsed = parseFilter(filter)
    if (parsed && !session.rights.mayUnsubscribe(parsed.filter, parsed.group)) return reason.notAuthorized
    if (!session.subscriptions.remove(filter) && services.queues?.unsubscribe(session, filter) !== true)
      return reason.noSubscriptionExisted
    connection.pendingRetained?.unsubscribed(filter)
    emitChange(connection, session, filter, undefined)
    return reason.success
  })
  const slot = connection.openSlot(0, packetId, encodeUnsuback(connection.version, packetId, codes))
  if (session.isJournaled) slot.requireCommitted(services.journal.appended)
  connection.slotReady()
  return 'continue'
}

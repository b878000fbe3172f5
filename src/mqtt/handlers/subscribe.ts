import { limits } from '../../../core/limits.ts'
import type { AppliedLevel } from '../../../core/ports/routing.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { fullFilter } from '../../../core/directory/tenant-names.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import { barrierLevelOf, barrierTimeoutOf } from '../connection/barrier-level.ts'
import { PublishGate } from '../connection/publish-gate.ts'
import type { EarlyBarrier } from '../subscribing/early-routes.ts'
import { malformed, protocolError, reason } from '../reason-codes.ts'
import type { RetainedReplay } from '../retained/retained-replay.ts'
import type { Session } from '../session/session.ts'
import { isMalformedFilter, parseFilter } from '../session/shared-filter.ts'
import {
  emitChange,
  grantSubscription,
  overQuota,
  retainedStarter,
  type GrantedSubscription,
} from '../subscribing/grant-subscription.ts'
import { subscribeRequestOf } from '../subscribing/subscription-recheck.ts'
import type { SubscribePacket, UnsubscribePacket } from '../wire/control-decoder.ts'
import { encodeSuback, encodeUnsuback, subackBytes } from '../wire/control-encoder.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import type { Connection } from './connection.ts'
import { optionsOf } from '../session/session-subscriptions.ts'

/** How often an UNSUBSCRIBE checks whether its subscription has read a shared retained index. */
const FIRST_BATCH_RETRY_MS = 10

interface CreatedSubscription extends GrantedSubscription {
  readonly index: number
}

/** The effects of a SUBSCRIBE whose SUBACK has not been sent yet. */
interface Subscribed {
  readonly slot: AcknowledgementSlot
  readonly codes: number[]
  readonly created: readonly CreatedSubscription[]
  /** Starts the new queue consumers and, unless the subscriptions were rolled back, their retained messages. Runs after SUBACK. */
  readonly begin: (isGranted?: boolean) => void
}

/**
 * Handles SUBSCRIBE. Each filter is granted or refused individually. SUBACK waits until the subscriptions have propagated
 * as far as the barrier level requires, or the barrier times out. For a journaled session it also waits for the commit.
 */
export function handleSubscribe(connection: Connection, packet: SubscribePacket): SinkAction | PacketFault {
  const { session, services } = connection
  if (session === undefined) return 'closed'
  if (!services.ownership.mayAcknowledge()) {
    connection.awaitWake()
    return 'retry'
  }
  const { subscriptionIdentifier, messageId: packetId } = packet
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
  const { authorization } = connection
  const decisions = authorization?.decide(
    subscriptions
      .slice(0, limits.filtersPerSubscribeMax)
      .map(({ topic, qos }) => subscribeRequestOf(topic, qos)),
  )
  if (authorization !== undefined && decisions === undefined) return 'retry'
  authorization?.packetHandled()
  const barrier = barrierLevelOf(packet, services.options.subackBarrier)
  const startConsumers = queues?.holdConsumers(session)
  const retained: RetainedReplay[] = []
  const created: CreatedSubscription[] = []
  connection.backlog?.routes?.makeWay()
  const codes = subscriptions.map((requested, i) => {
    if (barrier === undefined) return reason.implementationSpecificError
    if (i >= limits.filtersPerSubscribeMax) return overQuota(connection, session)
    if (decisions?.[i] === false) return deny(connection, session, requested.topic)
    if (session.setSuspended(requested.topic, false)) session.saveRecord()
    const granted = grantSubscription(connection, session, requested, subscriptionIdentifier)
    if (typeof granted === 'number') return granted
    // Queue subscriptions need no routes, so they do not wait for the barrier.
    if (!isQueueFilter(granted.text)) created.push({ index: i, ...granted })
    emitChange(connection, session, granted.text, requested.qos)
    if (granted.sendsRetained)
      retained.push(
        connection.retainedDelivery(session).hold(granted.subscription, granted.before === undefined),
      )
    return granted.qos
  })
  const early = connection.backlog?.routes?.take()
  const slot = connection.openSlot(0, packetId, encodeSuback(connection.version, packetId, codes))
  if (session.isJournaled) slot.requireCommitted(services.journal.appended)
  const startRetained = retainedStarter(connection, session, connection.pendingRetained, retained)
  const begin = (isGranted = true): void => {
    startConsumers?.()
    startRetained?.(isGranted)
  }
  slot.afterwards = begin
  if (barrier === undefined || barrier === 'local' || created.length === 0) connection.scheduleFlush()
  else awaitBarrier(connection, session, barrier, { slot, codes, created, begin }, early)
  return 'continue'
}

/** Also ends an earlier subscription to the filter, which would otherwise keep delivering until its next recheck. */
function deny(connection: Connection, session: Session, filter: string): number {
  connection.services.refused.deniedByService(connection, filter)
  unsubscribe(connection, session, filter)
  return reason.notAuthorized
}

/** Returns a fault, before any change is made, if a filter is malformed or the response would be too large. */
function faultOfFilters(connection: Connection, filters: readonly string[]): PacketFault | undefined {
  if (filters.some(filter => isMalformedFilter(filter, connection.version)))
    return malformed('malformed topic filter') // [MQTT-4.7.1-1] [MQTT-4.7.3-1] [MQTT-4.8.2-2]
  return connection.oversizeFault(subackBytes(filters.length))
}

/** Holds SUBACK, and the connection's next PUBLISH, until the subscriptions have propagated to `level`. */
function awaitBarrier(
  connection: Connection,
  session: Session,
  level: AppliedLevel,
  subscribed: Subscribed,
  early: EarlyBarrier | undefined,
): void {
  const { barrier, clock, options } = connection.services
  const { slot, created } = subscribed
  // A shared subscription's route also changes when its member connects.
  const isShared = created.some(({ subscription }) => subscription.group !== undefined)
  const isRouted = barrier.isAppliedUpTo(isShared ? clock.now() : session.subscriptions.addedAtMs, level)
  const release = isRouted ? undefined : PublishGate.of(connection).holdForBarrier(level)
  slot.expect()
  const onEnded = (isApplied: boolean): void => {
    if (!isApplied) onBarrierTimeout(connection, session, level, subscribed)
    slot.settle()
    release?.()
  }
  if (early === undefined || !created.every(({ text }) => early.filters.has(text)))
    barrier.whenApplied(level, barrierTimeoutOf(level, options), onEnded)
  else if (early.isApplied === undefined) early.onEnded = onEnded
  else onEnded(early.isApplied)
}

/** `settled` grants the subscriptions anyway; the other levels roll them back and report 0x80 Unspecified error (PROTOCOL 1.4). */
function onBarrierTimeout(
  connection: Connection,
  session: Session,
  level: AppliedLevel,
  { slot, codes, created, begin }: Subscribed,
): void {
  const { services, version } = connection
  if (level === 'settled') {
    services.stats.subacksUnsettled++
    return
  }
  for (const { index, text, subscription, before } of created) {
    codes[index] = reason.unspecifiedError
    // Skip a subscription that has since been replaced or removed.
    if (session.subscriptions.get(text) !== subscription) continue
    if (before === undefined) session.subscriptions.remove(text)
    else session.subscriptions.add(optionsOf(text, before))
    emitChange(connection, session, text, before?.qos)
  }
  slot.bytes = encodeSuback(version, slot.packetId, codes)
  slot.afterwards = () => begin(false)
  if (session.isJournaled) slot.requireCommitted(services.journal.appended)
}

/**
 * Handles UNSUBSCRIBE. The filter matches no new messages [MQTT-3.10.4-2]. Messages already in the session's queue, and at most one batch
 * of retained messages, are still delivered. A durable queue's unsent messages are not.
 */
export function handleUnsubscribe(
  connection: Connection,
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
  const codes = filters.map(filter => unsubscribe(connection, session, filter))
  const slot = connection.openSlot(0, packetId, encodeUnsuback(connection.version, packetId, codes))
  if (session.isJournaled) slot.requireCommitted(services.journal.appended)
  connection.scheduleFlush()
  return 'continue'
}

/** Returns the UNSUBACK reason code. */
function unsubscribe(connection: Connection, session: Session, filter: string): number {
  connection.backlog?.routes?.memberships.leave(filter)
  const parsed = parseFilter(filter)
  if (parsed && !session.rights.mayUnsubscribe(parsed.filter, parsed.group)) return reason.notAuthorized
  if (
    !session.subscriptions.remove(filter) &&
    connection.services.queues?.unsubscribe(session, filter) !== true
  )
    return reason.noSubscriptionExisted
  connection.pendingRetained?.unsubscribed(filter)
  emitChange(connection, session, filter, undefined)
  return reason.success
}

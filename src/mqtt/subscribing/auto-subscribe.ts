/**
 * Applies `sessions.autoSubscribe` to a connecting client. CONNACK takes the place of SUBACK: it waits until the subscriptions are
 * committed and routed, so that the response to the client's first PUBLISH, or to its presence event, reaches it from any node.
 *
 * The client cannot repeat such a subscription, so it is stored with `isRetainedPending` until its retained messages have been sent.
 */
import { fullFilter, localClientId, localName } from '../../../core/directory/tenant-names.ts'
import { limits } from '../../../core/limits.ts'
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { fillTemplate } from '../../../core/subscription-template.ts'
import { hasWildcard, isSharedFilter } from '../../../core/topic.ts'
import type { ClaimingConnection } from '../connection/connect-request.ts'
import type { MqttOptions } from '../mqtt-options.ts'
import type { Session } from '../session/session.ts'
import {
  emitChange,
  grantSubscription,
  retainedStarter,
  storedFilter,
  type GrantedSubscription,
  type Subscriber,
} from './grant-subscription.ts'

/** The subscriptions that a CONNECT has added, until its CONNACK. */
export class AutoSubscriptions {
  isRouted = false
  readonly #connection: ClaimingConnection
  readonly #session: Session
  readonly #granted: readonly GrantedSubscription[]
  readonly #startRetained: ReturnType<typeof retainedStarter>

  private constructor(
    connection: ClaimingConnection,
    session: Session,
    granted: readonly GrantedSubscription[],
  ) {
    this.#connection = connection
    this.#session = session
    this.#granted = granted
    session.detachedRetained = connection.retainedDelivery(session)
    const readable = granted.filter(one => one.sendsRetained && isReadable(session, one.text))
    this.#startRetained = holdRetained(
      connection,
      session,
      readable.map(one => one.subscription),
      true,
    )
  }

  /** Adds the subscriptions that the session lacks. Returns undefined if none was added. */
  static add(connection: ClaimingConnection, session: Session): AutoSubscriptions | undefined {
    const granted = entriesFor(connection).flatMap(({ filter, qos }) => {
      const topic = filterFor(connection, filter)
      if (topic === undefined) connection.services.refused.template(connection, filter)
      if (topic === undefined || storedFilter(session, topic) !== undefined) return []
      const outcome = grantSubscription(connection, session, {
        topic,
        qos,
        nl: false,
        rap: false,
        rh: 0,
        refuseUnreadable: false, // the client could not subscribe again once it has access
        ...(getsRetained(topic) && { isRetainedPending: true }),
      })
      return typeof outcome === 'number' ? [] : outcome
    })
    return granted.length === 0 ? undefined : new AutoSubscriptions(connection, session, granted)
  }

  /** Sets `isRouted`, either at once or before a later call of `done`. A timeout keeps the subscriptions, as the client cannot retry. */
  awaitRoutes(done: () => void): void {
    const { barrier, options, stats } = this.#connection.services
    const level = options.subackBarrier
    if (level === 'local' || this.#granted.every(({ text }) => isQueueFilter(text))) {
      this.isRouted = true
      return
    }
    const timeoutMs =
      level === 'settled' ? limits.settledMs : Math.min(options.barrierTimeoutMs, limits.connectTimeoutMs / 2)
    barrier.whenApplied(level, timeoutMs, isApplied => {
      if (!isApplied) stats.subacksUnsettled++
      this.isRouted = true
      done()
    })
  }

  /** Call after CONNACK, just before the client is attached. The flush of CONNACK sends the retained messages. */
  confirm(): void {
    this.#session.detachedRetained = undefined
    for (const { text, qos } of this.#granted) emitChange(this.#connection, this.#session, text, qos)
    this.#startRetained?.(true)
  }

  /** Call if the CONNECT fails. Otherwise the next one would find the subscriptions, and neither await their routes nor report them. */
  rollBack(): void {
    this.#session.detachedRetained = undefined
    for (const { text } of this.#granted) this.#session.subscriptions.remove(text)
  }
}

/**
 * Sends the pending retained messages of the automatic subscriptions that the client may read, and marks the other subscriptions as
 * pending. Call after CONNACK, and when the rights of a connected client have changed.
 */
export function sendPendingRetained(connection: ClaimingConnection, session: Session): void {
  const { subscriptions } = session
  for (const entry of entriesFor(connection)) {
    const filter = filterFor(connection, entry.filter)
    if (filter === undefined || !getsRetained(filter)) continue
    const isPending = subscriptions.peek(filter)?.isRetainedPending
    if (isPending === undefined) continue
    if (!isReadable(session, filter)) {
      if (!isPending) subscriptions.setRetainedPending(filter, true)
    } else if (isPending) {
      const subscription = subscriptions.get(filter) as LocalSubscription
      if (!connection.retainedDelivery(session).isReplaying(subscription))
        holdRetained(connection, session, [subscription], false)?.(true)
    }
  }
}

/**
 * Returns the function that starts the replays. Each clears `isRetainedPending` after its messages, so that a crash can only repeat them.
 */
function holdRetained(
  connection: ClaimingConnection,
  session: Session,
  subscriptions: readonly LocalSubscription[],
  areNew: boolean,
): ReturnType<typeof retainedStarter> {
  const delivery = connection.retainedDelivery(session)
  const replays = subscriptions.map(subscription => {
    const { filter } = subscription
    const replay = delivery.hold(subscription, areNew)
    replay.onSent = () => session.subscriptions.setRetainedPending(filter, !isReadable(session, filter))
    return replay
  })
  return retainedStarter(connection, session, delivery, replays)
}

/** Returns the filters that `sessions.autoSubscribe` gives this client. */
export function automaticFilters(connection: ClaimingConnection): string[] {
  return entriesFor(connection).flatMap(({ filter }) => filterFor(connection, filter) ?? [])
}

function entriesFor({
  services,
  stream,
  link,
  isBridge,
}: ClaimingConnection): NonNullable<MqttOptions['autoSubscribe']> {
  // A bridge or link would import topics that its configuration does not name.
  if (stream.isInProcess === true || link !== undefined || isBridge) return []
  return services.options.autoSubscribe ?? []
}

function getsRetained(filter: string): boolean {
  return !isSharedFilter(filter) && !isQueueFilter(filter)
}

function isReadable({ rights }: Session, filter: string): boolean {
  return (
    rights.maySubscribe(filter) && (hasWildcard(filter) ? rights.mayReadSome(filter) : rights.mayRead(filter))
  )
}

/** As in a tenant's ACLs, the placeholders stand for local names. */
function filterFor(
  { tenant, clientId = '', username = '' }: Subscriber,
  template: string,
): string | undefined {
  if (tenant === undefined) return fillTemplate(template, clientId, username)
  const local = fillTemplate(template, localClientId(tenant, clientId) ?? '', localName(tenant, username))
  return local && fullFilter(tenant, local)
}

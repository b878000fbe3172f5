/** Subscribes a connected or offline session on an operator's request. */
import { pause } from '../../../core/backoff.ts'
import { fullFilter, localFilter, tenantOfClientId } from '../../../core/directory/tenant-names.ts'
import type { NewSubscription, SubscriptionOutcome } from '../../../core/ports/operator/client-control.ts'
import type { ClientConnection } from '../connection/client-connection.ts'
import type { ConnectionServices } from '../connection/connection-services.ts'
import { explainRefusal } from '../connection/refused-requests.ts'
import { RetainedDelivery } from '../retained/retained-delivery.ts'
import type { Session } from '../session/session.ts'
import {
  emitChange,
  grantSubscription,
  retainedStarter,
  storedFilter,
  type GrantedSubscription,
  type Subscriber,
} from './grant-subscription.ts'

/** Together, these stay below the time for which a member waits for a forwarded admin request. */
const ROUTED_MS = 1500
const RETAINED_MS = 1000
const RETAINED_POLL_MS = 5

/** Resolves when the subscription is routed. The caller awaits the commit, and makes one call at a time for a session. */
export async function subscribeForOperator(
  services: ConnectionServices,
  session: Session,
  connection: ClientConnection | undefined,
  { filter, qos }: NewSubscription,
): Promise<SubscriptionOutcome> {
  if (connection === undefined && session.disconnectedAtMs === undefined) return 'unavailable' // awaits its CONNACK
  if (session.isUnverified || session.standing !== 'current')
    return {
      refused: 'the permissions of the session cannot be determined; retry when its client has connected',
    }
  const subscriber = subscriberOf(services, session, connection)
  const { tenant } = subscriber
  if (tenant !== undefined && localFilter(tenant, filter) === undefined)
    return {
      refused: `the filter is outside the client's tenant; give its full name, such as ${fullFilter(tenant, 'site/#')}`,
    }
  const topic = storedFilter(session, filter) ?? filter
  // The client may depend on the options that it has chosen, so only the QoS changes.
  const {
    noLocal: nl = false,
    retainAsPublished: rap = false,
    subscriptionIdentifiers = [],
  } = session.subscriptions.get(topic) ?? {}
  const granted = grantSubscription(
    subscriber,
    session,
    // The operator must learn that a subscription would receive nothing.
    { topic, qos, nl, rap, rh: 0, refuseUnreadable: true },
    subscriptionIdentifiers[0],
  )
  if (connection === undefined) session.subscriptions.pack()
  if (typeof granted === 'number') return { refused: explainRefusal(topic, granted) }
  emitChange(subscriber, session, filter, granted.qos)
  const offline =
    connection === undefined && granted.sendsRetained ? new OfflineRetained(services, session) : undefined
  const isRouted = await routeAndReplay(
    subscriber,
    session,
    granted,
    connection?.retainedDelivery(session) ?? offline?.delivery,
  )
  const retainedSkipped = (await offline?.finish()) === false
  return isRouted ? { connected: connection !== undefined, qos: granted.qos, retainedSkipped } : 'unconfirmed'
}

function subscriberOf(
  services: ConnectionServices,
  { clientId, rights }: Session,
  connection: ClientConnection | undefined,
): Subscriber {
  // A session does not store its protocol version, so an offline one gets nothing that needs MQTT 5.
  const { remote = '', version = 4, isBridge = false } = connection ?? {}
  return {
    clientId,
    username: rights.username,
    remote,
    version,
    isBridge,
    tenant: services.access.policy.rules?.tenants && tenantOfClientId(clientId),
    services,
  }
}

/** Waits for the barrier, then starts the retained messages. Returns false if the barrier timed out. */
async function routeAndReplay(
  subscriber: Subscriber,
  session: Session,
  { subscription, sendsRetained, before }: GrantedSubscription,
  delivery: RetainedDelivery | undefined,
): Promise<boolean> {
  const { barrier, options } = subscriber.services
  const replays =
    sendsRetained && delivery !== undefined ? [delivery.hold(subscription, before === undefined)] : []
  const start = retainedStarter(subscriber, session, delivery, replays)
  const level = options.subackBarrier === 'local' ? 'settled' : options.subackBarrier
  const isRouted = await new Promise<boolean>(resolve => barrier.whenApplied(level, ROUTED_MS, resolve))
  start?.(true)
  return isRouted
}

/** Queues retained messages for an offline session, as far as they fit. */
class OfflineRetained {
  readonly delivery: RetainedDelivery
  readonly #clock: ConnectionServices['clock']
  readonly #session: Session
  #isLost = false

  constructor(services: ConnectionServices, session: Session) {
    this.#clock = services.clock
    this.#session = session
    this.delivery = session.detachedRetained = new RetainedDelivery(
      session,
      services,
      () => (this.#isLost = true),
    )
  }

  /** Returns false if messages were left out. */
  async finish(): Promise<boolean> {
    const { delivery } = this
    const endMs = this.#clock.now() + RETAINED_MS
    while (!delivery.isDone && this.#session.canTakeRetained && this.#clock.now() < endMs)
      await pause(this.#clock, RETAINED_POLL_MS)
    if (this.#session.detachedRetained !== delivery) return false // ended by a CONNECT
    const isComplete = delivery.isDone && !this.#isLost
    this.#session.endDetachedRetained()
    return isComplete
  }
}

/**
 * Applies `sessions.autoSubscribe` to a connecting client. CONNACK takes the place of SUBACK: it waits until the subscriptions are
 * committed and routed, so that the response to the client's first PUBLISH, or to its presence event, reaches it from any node.
 */
import { fullFilter, localClientId, localName } from '../../../core/directory/tenant-names.ts'
import { limits } from '../../../core/limits.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { fillTemplate } from '../../../core/subscription-template.ts'
import type { ClaimingConnection } from '../connection/connect-request.ts'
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
    const delivery = (session.detachedRetained = connection.retainedDelivery(session))
    const replays = granted.filter(one => one.sendsRetained).map(one => delivery.hold(one.subscription))
    this.#startRetained = retainedStarter(connection, session, delivery, replays)
  }

  /** Adds the subscriptions that the session lacks. Returns undefined if none was added. */
  static add(connection: ClaimingConnection, session: Session): AutoSubscriptions | undefined {
    const { autoSubscribe } = connection.services.options
    if (autoSubscribe === undefined || autoSubscribe.length === 0) return undefined
    // A bridge or link would import topics that its configuration does not name.
    if (connection.stream.isInProcess === true || connection.link !== undefined || connection.isBridge)
      return undefined
    const granted = autoSubscribe.flatMap(({ filter, qos }) => {
      const topic = filterFor(connection, filter)
      if (topic === undefined) connection.services.refused.template(connection, filter)
      if (topic === undefined || storedFilter(session, topic) !== undefined) return []
      const outcome = grantSubscription(connection, session, { topic, qos, nl: false, rap: false, rh: 0 })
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

  /** Call if the CONNECT fails. Otherwise the next one would find the subscriptions, and never get their retained messages. */
  rollBack(): void {
    this.#session.detachedRetained = undefined
    for (const { text } of this.#granted) this.#session.subscriptions.remove(text)
  }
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

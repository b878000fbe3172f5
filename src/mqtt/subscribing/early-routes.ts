/**
 * Announces the filters of the SUBSCRIBE packets in an `InputBacklog`, and starts their barriers, before their turn. The barriers of a
 * client that subscribes for each request therefore overlap (PROTOCOL 1.13).
 *
 * Only the routes are early: each is a placeholder in the routing index that receives nothing. The subscription is made in its turn, so it
 * keeps its order with the client's PUBLISH and UNSUBSCRIBE packets. For shared subscriptions, see `EarlyMemberships`.
 * Invariant: every placeholder is removed by `take` or `clear`.
 */
import { fullFilter } from '../../../core/directory/tenant-names.ts'
import { limits } from '../../../core/limits.ts'
import type { LocalDelivery } from '../../../core/ports/routing.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { hasWildcard, isTooLong, topicFilterFault } from '../../../core/topic.ts'
import { barrierLevelOf, barrierTimeoutOf } from '../connection/barrier-level.ts'
import type { ClientIdentity } from '../connection/connection-roles.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { levelsBehindPlus } from '../session/session-subscriptions.ts'
import type { Session } from '../session/session.ts'
import { parseFilter, type ParsedFilter } from '../session/shared-filter.ts'
import { decodeControl } from '../wire/control-decoder.ts'
import { packetType } from '../wire/packet-types.ts'
import { EarlyMemberships } from './early-memberships.ts'

interface EarlySubscriber extends Pick<ClientIdentity, 'tenant' | 'version'> {
  readonly isBridge: boolean
  readonly services: Pick<MqttServices, 'barrier' | 'index' | 'interest' | 'options'>
}

/** The barrier of one SUBSCRIBE that was read ahead. */
export interface EarlyBarrier {
  /** The filters that it covers. */
  readonly filters: ReadonlySet<string>
  /** The outcome; undefined while the barrier is pending. */
  isApplied?: boolean
  onEnded?: (isApplied: boolean) => void
}

interface Announcement extends EarlyBarrier {
  readonly placeholder: LocalDelivery
  /** The filters that `placeholder` subscribes to. */
  readonly routes: readonly string[]
}

export class EarlyRoutes {
  readonly memberships: EarlyMemberships
  readonly #connection: EarlySubscriber
  readonly #session: Session
  /** By the packet's ordinal among the backlog's SUBSCRIBE packets. */
  readonly #announcements = new Map<number, Announcement>()
  #foundCount = 0
  #takenCount = 0
  /** The placeholders have the same limits as a session's subscriptions. */
  #filterCount = 0
  #wildcardLevels = 0

  constructor(connection: EarlySubscriber, session: Session) {
    this.#connection = connection
    this.#session = session
    this.memberships = new EarlyMemberships(session.subscriptions)
  }

  /** Call with the body of each SUBSCRIBE that is read ahead. Invalid packets and filters are refused in their turn. */
  add(body: Uint8Array): void {
    const ordinal = this.#foundCount++
    const { tenant, version, isBridge, services } = this.#connection
    const packet = decodeControl(packetType.subscribe, body, 0, body.length, version)
    if ('detail' in packet || packet.cmd !== 'subscribe') return
    const level = barrierLevelOf(packet, services.options.subackBarrier)
    if (level === undefined || level === 'local') return
    const placeholder = placeholderFor(this.#session)
    const filters = new Set<string>()
    const routes: string[] = []
    const { subscriptionIdentifier } = packet
    for (const { topic, qos, rap } of packet.subscriptions.slice(0, limits.filtersPerSubscribeMax)) {
      if (!this.#isValid(topic)) continue
      const text = tenant === undefined ? topic : fullFilter(tenant, topic)
      const parsed = parseFilter(text)
      if (parsed === undefined || isTooLong(text) || filters.has(text) || !this.#mayAnnounce(parsed)) continue
      if (parsed.group === undefined) {
        filters.add(text)
        routes.push(text)
        this.#announce(text, placeholder)
      } else if (this.#hasRoomToJoin(parsed.filter)) {
        const options = { qos, noLocal: false, retainAsPublished: rap || isBridge, subscriptionIdentifier }
        this.memberships.join({ filter: text, ...options }, filters)
      }
    }
    if (filters.size === 0) return
    const announcement: Announcement = { filters, placeholder, routes }
    this.#announcements.set(ordinal, announcement)
    services.barrier.whenApplied(level, barrierTimeoutOf(level, services.options), isApplied => {
      announcement.isApplied = isApplied
      announcement.onEnded?.(isApplied)
    })
  }

  /** Call for each SUBSCRIBE in its turn, before it makes its subscriptions. */
  makeWay(): void {
    const announcement = this.#announcements.get(this.#takenCount)
    if (announcement !== undefined) this.memberships.makeWay(announcement.filters)
  }

  /** Call for each SUBSCRIBE in its turn, once its subscriptions have taken over the routes. */
  take(): EarlyBarrier | undefined {
    const ordinal = this.#takenCount++
    const announcement = this.#announcements.get(ordinal)
    this.#announcements.delete(ordinal)
    if (announcement !== undefined) this.#withdraw(announcement)
    return announcement
  }

  clear(): void {
    for (const announcement of this.#announcements.values()) this.#withdraw(announcement)
    this.#announcements.clear()
    this.memberships.clear()
  }

  #isValid(text: string): boolean {
    const { topicLevelsMax, wildcardAvailable, sharedAvailable } = this.#connection.services.options
    const parsed = parseFilter(text)
    if (parsed === undefined || (parsed.group !== undefined && !sharedAvailable)) return false
    const { filter } = parsed
    if (isQueueFilter(filter) || (hasWildcard(filter) && !wildcardAvailable)) return false
    return topicFilterFault(filter, topicLevelsMax) === undefined
  }

  #mayAnnounce({ filter, group }: ParsedFilter): boolean {
    const { tenant, services } = this.#connection
    const { subscriptionsMax, wildcardLevelsMax } = services.options
    if (this.#filterCount >= subscriptionsMax) return false
    if (this.#wildcardLevels + levelsBehindPlus(filter) > wildcardLevelsMax) return false
    if (tenant !== undefined && services.interest.exceedsShare?.(tenant, filter, group) === true) return false
    return this.#session.rights.maySubscribe(filter, group) && this.#session.rights.mayReadSome(filter)
  }

  /** A membership counts towards the session's limits, and must leave room for the earlier SUBSCRIBE packets. */
  #hasRoomToJoin(filter: string): boolean {
    const { subscriptions } = this.#session
    const { subscriptionsMax } = this.#connection.services.options
    return subscriptions.size + this.#filterCount < subscriptionsMax && subscriptions.hasRoomFor(filter)
  }

  #announce(filter: string, subscriber: LocalDelivery): void {
    const { index, interest } = this.#connection.services
    this.#filterCount++
    this.#wildcardLevels += levelsBehindPlus(filter)
    // The fields and their order are those of a session's subscriptions, so that matching sees one object shape.
    const isNew = index.add({
      filter,
      group: undefined,
      qos: 0,
      noLocal: false,
      retainAsPublished: false,
      subscriber,
      subscriptionIdentifiers: [],
      fromPosition: undefined,
      routedFromMs: undefined,
      isRetainedPending: false,
    })
    if (isNew) interest.added(filter)
  }

  #withdraw({ routes, placeholder }: Announcement): void {
    const { index, interest } = this.#connection.services
    for (const filter of routes) {
      this.#filterCount--
      this.#wildcardLevels -= levelsBehindPlus(filter)
      if (index.remove(filter, undefined, placeholder)) interest.removed(filter)
    }
  }
}

/** Returns a subscriber that may read no topic, so that it matches no message. */
function placeholderFor({ clientId }: Session): LocalDelivery {
  return {
    clientId,
    isConnected: true,
    canTakeShared: false,
    hasRoomFor: () => false,
    mayRead: () => false,
    deliver: () => undefined,
  }
}

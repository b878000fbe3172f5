/**
 * The subscriptions of one session, kept in step with the routing index and, for a persistent session, the journal.
 *
 * While the client is offline they may be *packed*: only the index holds them, in compact form, until the next lookup
 * or change. The caller validates filters. Invariants: a subscription (except to a durable queue) is in the index
 * exactly as long as it is here; a journaled session appends every change before the client is told.
 */
import { limits } from '../../../core/limits.ts'
import type { LocalDelivery, LocalSubscription } from '../../../core/ports/routing.ts'
import type { SubscriptionRecord, TailMark } from '../../../core/ports/storage/session-journal.ts'
import { isQueueFilter } from '../../../core/queues/queue-names.ts'
import { ShortMap } from '../../../core/collections/short-map.ts'
import { listSize, parseList } from '../../../core/subscription-list.ts'
import { isSharedFilter, topicMatches } from '../../../core/topic.ts'
import type { DeliveryQueue } from './delivery-queue.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { parseFilter } from './shared-filter.ts'

interface Subscriber extends LocalDelivery {
  /** False for a durable queue. */
  readonly isClient: boolean
  readonly isJournaled: boolean
  readonly departure: object | undefined
  readonly tails: readonly TailMark[]
  readonly history: { ignoreTailWatermarks(): void }
  readonly queue: Pick<DeliveryQueue, 'nextPosition'>
}

type SubscriptionServices = Pick<
  MqttServices,
  'journal' | 'router' | 'index' | 'interest' | 'options' | 'clock' | 'queues'
>

/** The subscriptions by filter as subscribed, including `$share/…`. The counts are here so that packed sessions do not pay for them. */
class UnpackedSubscriptions extends ShortMap<LocalSubscription> {
  /** Sum of `levelsBehindPlus` over all filters, except a client's queue filters. */
  wildcardLevels = 0
  sharedCount = 0
  /** Number of subscriptions to durable queues, which are not in the routing index. */
  queueFilterCount = 0
}

export class SessionSubscriptions {
  readonly #session: Subscriber
  readonly #services: SubscriptionServices
  /** Undefined before first use and while the subscriptions are packed. */
  #unpacked: UnpackedSubscriptions | undefined
  /** The slot of the packed subscriptions in the routing index; -1 while they are not packed. */
  #slot = -1
  #packedCount = 0
  /**
   * Monotonic time at which the last new subscription was added to the routing index; -1 if none was. Rounded up to an integer, which V8
   * stores without a heap allocation for the first 24 days of uptime.
   */
  addedAtMs = -1

  constructor(session: Subscriber, services: SubscriptionServices) {
    this.#session = session
    this.#services = services
  }

  get size(): number {
    return this.#unpacked?.size ?? this.#packedCount
  }

  get isPacked(): boolean {
    return this.#slot !== -1
  }

  /** The subscriptions by filter, unpacked first if necessary. Use it for changes. */
  get #byFilter(): UnpackedSubscriptions {
    if (this.#unpacked !== undefined) return this.#unpacked
    const byFilter = new UnpackedSubscriptions()
    if (this.#slot !== -1) {
      const { journal, index } = this.#services
      journal.unshareFilters(this.#session.clientId, this)
      for (const subscription of index.unpack(this.#slot)) {
        byFilter.set(subscription.filter, subscription)
        byFilter.wildcardLevels += levelsBehindPlus(subscription.filter)
      }
      this.#slot = -1
    }
    return (this.#unpacked = byFilter)
  }

  /** `filter` is the filter as subscribed, including any `$share/…` prefix. */
  get(filter: string): LocalSubscription | undefined {
    return this.#byFilter.get(filter)
  }

  /** Like `get`, but leaves packed subscriptions packed, and then returns a copy. */
  peek(filter: string): Readonly<LocalSubscription> | undefined {
    if (!this.isPacked) return this.#unpacked?.get(filter)
    for (const [text, subscription] of this) if (text === filter) return subscription
    return undefined
  }

  /** Yields each filter with its subscription, without unpacking them. */
  *[Symbol.iterator](): Iterator<readonly [string, LocalSubscription]> {
    if (this.#slot === -1) yield* this.#unpacked ?? []
    else for (const packed of this.#services.index.readPacked(this.#slot)) yield [packed.filter, packed]
  }

  /** Returns the subscriptions in their stored form, without unpacking them. */
  records(): SubscriptionRecord[] {
    return Array.from(this, ([filter, subscription]) => recordOf(filter, subscription))
  }

  /** Packs the subscriptions of a journaled session, unless `#canPack` rules that out or one is shared. */
  pack(): void {
    if (!this.#session.isJournaled) return
    if (this.#unpacked !== undefined) {
      const subscriptions = Array.from(this.#unpacked, ([, subscription]) => subscription)
      if (this.#unpacked.sharedCount === 0 && this.#canPack(subscriptions)) this.#pack(subscriptions)
    }
    if (this.#slot !== -1) this.#services.journal.shareFilters(this.#session.clientId, this)
  }

  #canPack(subscriptions: readonly (SubscriptionRecord | LocalSubscription)[]): boolean {
    const { length } = subscriptions
    if (length === 0 || length > limits.packedSubscriptionsMax || !this.#session.isClient) return false
    return subscriptions.every(
      ({ filter, fromPosition }) =>
        fromPosition === undefined && !isSharedFilter(filter) && !isQueueFilter(filter),
    )
  }

  #pack(subscriptions: readonly LocalSubscription[]): void {
    const { index, interest } = this.#services
    this.#slot = index.pack(this.#session, subscriptions, filter => interest.added(filter))
    this.#packedCount = subscriptions.length
    this.#unpacked = undefined
  }

  /**
   * True if one more subscription with this filter (without `$share/…`) stays within the session's limits. Restored and
   * migrated subscriptions may exceed them.
   */
  hasRoomFor(filter: string): boolean {
    const { subscriptionsMax, wildcardLevelsMax } = this.#services.options
    if (this.size >= subscriptionsMax) return false
    const levels = levelsBehindPlus(filter)
    return levels === 0 || this.#byFilter.wildcardLevels + levels <= wildcardLevelsMax
  }

  /** Adds the subscriptions of a stored or migrated session. */
  restore(records: readonly SubscriptionRecord[]): void {
    if (this.#canPack(records) && areDistinct(records)) {
      this.#pack(records.map(record => this.#localOf(record)))
      this.addedAtMs = Math.ceil(this.#services.clock.now())
      return
    }
    for (const record of records) {
      if (record.isLeft === true) this.#services.router.local.memberLeaves(this.#localOf(record))
      else this.#index(record)
    }
  }

  /** Like `restore`, for `StoredSession.subscriptionList`. */
  restoreList(list: string): void {
    const { index, interest, clock } = this.#services
    if (this.#session.isClient) this.#slot = index.adoptList(this.#session, list, interest)
    if (this.#slot === -1) return this.restore(parseList(list))
    this.#packedCount = listSize(list)
    this.addedAtMs = Math.ceil(clock.now())
  }

  /** Takes over the subscriptions that the index holds in `slot` for a cold session (see `ColdSessions`). */
  restorePacked(slot: number, count: number, addedAtMs: number): void {
    this.#services.index.setSubscriber(slot, this.#session)
    this.#slot = slot
    this.#packedCount = count
    this.addedAtMs = addedAtMs
  }

  /** Adds or replaces a subscription. For a journaled session, the caller must await the commit before SUBACK. */
  add(wanted: Omit<SubscriptionRecord, 'fromPosition'>): LocalSubscription {
    const session = this.#session
    const before = this.#byFilter.get(wanted.filter)
    const isFollowed = session.tails.length > 0
    if (before === undefined && isFollowed) session.history.ignoreTailWatermarks()
    // A new subscription must not match messages in a migration tail, which may have been published before it existed.
    const first = isFollowed ? session.queue.nextPosition : undefined
    const fromPosition = before === undefined ? first : before.fromPosition
    const subscription = fromPosition === undefined ? wanted : { ...wanted, fromPosition }
    // Many devices repeat all their subscriptions after every reconnect.
    const isStored = before !== undefined && hasSameOptions(before, wanted)
    if (session.isJournaled && before === undefined) this.#services.router.local.noteSubscription()
    if (session.isJournaled && !isStored)
      this.#services.journal.putSubscription(session.clientId, subscription)
    return this.#index(subscription)
  }

  /** Stores `isRetainedPending`. The subscription is changed in place, because replays and late deliveries compare its identity. */
  setRetainedPending(filter: string, isPending: boolean): void {
    const { clientId, isJournaled } = this.#session
    const subscription = this.get(filter)
    if (subscription === undefined || subscription.isRetainedPending === isPending) return
    subscription.isRetainedPending = isPending
    if (isJournaled) this.#services.journal.putSubscription(clientId, recordOf(filter, subscription))
  }

  /** Removes a subscription. Returns false if there was none. */
  remove(filter: string): boolean {
    const { clientId, isJournaled } = this.#session
    const subscription = this.#byFilter.get(filter)
    if (subscription === undefined) return false
    this.#byFilter.delete(filter)
    this.#unindex(subscription)
    if (isJournaled) this.#services.journal.deleteSubscription(clientId, filter)
    return true
  }

  /**
   * Ends the shared subscriptions of a departing session. Messages still in transit go to another member, if there is
   * one.
   */
  leaveGroups(): void {
    if (this.#unpacked === undefined || this.#unpacked.sharedCount === 0) return
    const { clientId, isJournaled } = this.#session
    for (const [filter, subscription] of this.#byFilter) {
      if (subscription.group === undefined) continue
      this.#unindex(subscription)
      this.#byFilter.delete(filter)
      this.#services.router.local.memberLeaves(subscription)
      if (isJournaled)
        this.#services.journal.putSubscription(clientId, { ...optionsOf(filter, subscription), isLeft: true })
    }
  }

  /**
   * Called on connect and disconnect. Updates queue consumers and the connected-member counts of shared subscriptions.
   */
  connectionChanged(): void {
    if ((this.#unpacked?.queueFilterCount ?? 0) > 0)
      this.#services.queues?.subscriptionsChanged(this.#session.clientId)
    this.refreshGroups()
  }

  get hasShared(): boolean {
    return (this.#unpacked?.sharedCount ?? 0) > 0
  }

  /** Tells the session's shared subscriptions that its client has connected, disconnected, stalled or recovered. */
  refreshGroups(): void {
    if (!this.hasShared) return
    for (const [, { group, filter }] of this.#byFilter) {
      if (group === undefined) continue
      this.#services.index.connectionChanged(group, filter, this.#session)
      this.#announceMembers(group, filter)
    }
  }

  /** Takes the session out of routing: nothing more is delivered to it. The journal is left to the caller. */
  unroute(mayReturn = false): void {
    const subscriptions = [...this.#byFilter]
    this.#byFilter.clear()
    for (const [, subscription] of subscriptions) this.#unindex(subscription, mayReturn)
    if (this.#session.departure !== undefined) this.#services.router.local.memberGone(this.#session)
  }

  /** Returns the kind of subscription that matches a migration tail's message, or undefined if none does. */
  kindFor(topic: string, position: number): 'ordinary' | 'shared' | undefined {
    let wanted: 'shared' | undefined
    for (const [, { filter, group, fromPosition = 0 }] of this) {
      if (fromPosition > position || !topicMatches(filter, topic)) continue
      if (group === undefined) return 'ordinary'
      wanted = 'shared'
    }
    return wanted
  }

  #localOf(record: SubscriptionRecord): LocalSubscription {
    const parsed = parseFilter(record.filter)
    if (parsed === undefined) throw new Error(`the invalid filter ${record.filter} was granted`)
    const { qos, noLocal, retainAsPublished, subscriptionIdentifier = 0, fromPosition } = record
    // The fields are listed one by one, because V8 makes an object built by spreading much larger.
    return {
      filter: parsed.filter,
      group: parsed.group,
      qos,
      noLocal,
      retainAsPublished,
      subscriber: this.#session,
      // Treat 0 as no identifier: an early 0.1.0 build accepted and stored the invalid value 0 if it was padded to several bytes.
      subscriptionIdentifiers: subscriptionIdentifier === 0 ? NO_IDENTIFIERS : [subscriptionIdentifier],
      fromPosition,
      routedFromMs: undefined,
      isRetainedPending: record.isRetainedPending === true,
    }
  }

  #index(record: SubscriptionRecord): LocalSubscription {
    const { index, interest, clock } = this.#services
    const subscription = this.#localOf(record)
    if (isQueueFilter(record.filter) && this.#session.isClient) {
      if (!this.#byFilter.has(record.filter)) this.#byFilter.queueFilterCount++
      this.#byFilter.set(record.filter, subscription)
      this.#services.queues?.subscriptionsChanged(this.#session.clientId)
      return subscription
    }
    const isAdded = !this.#byFilter.has(record.filter)
    if (isAdded) {
      this.#byFilter.wildcardLevels += levelsBehindPlus(subscription.filter)
      if (subscription.group !== undefined) this.#byFilter.sharedCount++
    }
    this.#byFilter.set(record.filter, subscription)
    const { filter, group } = subscription
    const isNew = index.add(subscription)
    this.#announcePartition(filter)
    if (isNew) {
      if (group === undefined) interest.added(filter)
      else this.#announceMembers(group, filter)
    }
    // The clock is read last: `RouteBarrier.isAppliedUpTo` would overlook a change that is later than this time.
    if (isAdded) this.addedAtMs = Math.ceil(clock.now())
    return subscription
  }

  #unindex({ filter, group }: LocalSubscription, mayReturn = false): void {
    const { index, interest } = this.#services
    if (isQueueFilter(filter) && group === undefined && this.#session.isClient) {
      this.#byFilter.queueFilterCount--
      this.#services.queues?.subscriptionsChanged(this.#session.clientId)
      return
    }
    this.#byFilter.wildcardLevels -= levelsBehindPlus(filter)
    if (group !== undefined) this.#byFilter.sharedCount--
    const isLast = index.remove(filter, group, this.#session)
    this.#announcePartition(filter)
    if (!isLast) return
    if (group === undefined) interest.removed(filter, mayReturn)
    else this.#announceMembers(group, filter)
  }

  #announcePartition(filter: string): void {
    const { partitionRoute } = this.#session
    if (partitionRoute === undefined) return
    const { index, interest } = this.#services
    const count = index.hasPart(partitionRoute, filter) ? 1 : 0
    interest.groupChanged(partitionRoute, filter, count, count)
  }

  #announceMembers(group: string, filter: string): void {
    const { index, interest } = this.#services
    const { size = 0, connected = 0, isStalled } = index.sharedGroup(group, filter) ?? {}
    interest.groupChanged(group, filter, size, connected, isStalled)
  }
}

/** Returns the options that the client has chosen, in their stored form. `filter` includes any `$share/…` prefix. */
export function optionsOf(filter: string, subscription: LocalSubscription): SubscriptionRecord {
  const { qos, noLocal, retainAsPublished, subscriptionIdentifiers } = subscription
  return { filter, qos, noLocal, retainAsPublished, subscriptionIdentifier: subscriptionIdentifiers[0] }
}

function recordOf(filter: string, subscription: LocalSubscription): SubscriptionRecord {
  const record = { ...optionsOf(filter, subscription), fromPosition: subscription.fromPosition }
  return subscription.isRetainedPending === true ? { ...record, isRetainedPending: true } : record
}

function hasSameOptions(current: LocalSubscription, wanted: SubscriptionRecord): boolean {
  return (
    current.qos === wanted.qos &&
    current.noLocal === wanted.noLocal &&
    current.retainAsPublished === wanted.retainAsPublished &&
    current.subscriptionIdentifiers[0] === wanted.subscriptionIdentifier &&
    current.isRetainedPending === (wanted.isRetainedPending ?? false)
  )
}

/**
 * Returns the number of filter levels from the first `+` on, or 0. This bounds the extra tree nodes that the filter
 * adds to a match: before the first `+`, the topic determines a single path.
 */
export function levelsBehindPlus(filter: string): number {
  const first = filter.indexOf('+')
  if (first === -1) return 0
  let levels = 1
  for (let at = filter.indexOf('/', first); at !== -1; at = filter.indexOf('/', at + 1)) levels++
  return levels
}

/** True if no filter repeats. Sorted input, as from the journal, takes the fast path; a migration's may be unsorted. */
function areDistinct(records: readonly SubscriptionRecord[]): boolean {
  const isSorted = records.every(
    ({ filter }, i) => i === 0 || (records[i - 1] as SubscriptionRecord).filter < filter,
  )
  return isSorted || new Set(records.map(({ filter }) => filter)).size === records.length
}

const NO_IDENTIFIERS: readonly number[] = []

/**
 * The subscriptions of this node's sessions, matched against topics. Results are cached per topic.
 *
 * An ordinary filter is indexed either in a `FilterTable` or in `PackedSubscriptions`, never in both. The latter indexes only filters whose
 * sole subscriber has been packed (see `pack`). Shared subscriptions are indexed separately. Invariants: no cached result is stale; `match`
 * lists each subscriber once, however many of its subscriptions match, and omits subscribers whose ACL denies the topic.
 */
import { chain } from '../../core/collections/chain.ts'
import { mergeSubscriptions } from '../../core/merged-match.ts'
import type {
  InterestListener,
  LocalDelivery,
  LocalGroup,
  LocalIndex,
  LocalMatch,
  LocalSubscription,
  SharedGroup,
  SubscriberLoader,
} from '../../core/ports/routing.ts'
import { hasWildcard } from '../../core/topic.ts'
import { FilterTable } from './filter-table.ts'
import { GroupMembers } from './group-members.ts'
import { MatchCache } from './match-cache.ts'
import { PackedSubscriptions } from './packed-subscriptions.ts'

/** A filter's only subscription, which is the common case, or all of them by subscriber. */
type FilterSubscriptions = LocalSubscription | Map<LocalDelivery, LocalSubscription>

const NOBODY: readonly LocalMatch[] = []
const NO_GROUPS: readonly SharedGroup[] = []

export class TrieLocalIndex implements LocalIndex {
  /** Distinct shared subscriptions. */
  groupCount = 0
  subscriptionCount = 0
  sharedSubscriptionCount = 0
  readonly #ordinary: FilterTable<FilterSubscriptions>
  readonly #packed: PackedSubscriptions
  /** Shared subscriptions, keyed by filter and then by group name. */
  readonly #shared: FilterTable<Map<string, GroupMembers>>
  readonly #cache = new MatchCache<LocalMatch>()
  readonly #sharedCache = new MatchCache<SharedGroup>()
  readonly #matched: FilterSubscriptions[] = []
  /** Queue partitions by `partitionRoute` and filter. */
  readonly #parts = new Map<string, Map<string, Set<LocalDelivery>>>()
  /** Filters whose subscribers, since the filter entered the index, have all been queue partitions. `filters` omits these filters. */
  readonly #partsAlone = new Set<string>()

  /** `secret`: 32 random bits, so that clients cannot choose filters whose hashes collide. */
  constructor(secret = 0) {
    this.#ordinary = new FilterTable(secret)
    this.#packed = new PackedSubscriptions(secret)
    this.#shared = new FilterTable(secret)
  }

  get filterCount(): number {
    return this.#ordinary.size + this.#packed.size + this.groupCount
  }

  /** Distinct pairs of `partitionRoute` and filter. `groups` yields them after the shared subscriptions. */
  get partitionFilterCount(): number {
    let count = 0
    for (const filters of this.#parts.values()) count += filters.size
    return count
  }

  /** The filters that `filters` omits: those whose subscribers, since the filter entered the index, have all been queue partitions. */
  get partitionOnlyFilters(): ReadonlySet<string> {
    return this.#partsAlone
  }

  filters(): Iterable<string> {
    const listed = this.#ordinary.filters()
    const announced =
      this.#partsAlone.size === 0 ? listed : listed.filter(filter => !this.#partsAlone.has(filter))
    return chain(announced, this.#packed.filters())
  }

  *groups(): Iterable<LocalGroup> {
    for (const { group, filter, size, connected, isStalled } of this.#sharedGroups())
      yield { group, filter, members: size, connected, ...(isStalled && { isStalled }) }
    for (const [group, filters] of this.#parts)
      for (const filter of filters.keys()) yield { group, filter, members: 1, connected: 1 }
  }

  sharedGroup(group: string, filter: string): SharedGroup | undefined {
    return this.#shared.get(filter)?.get(group)
  }

  connectionChanged(group: string, filter: string, subscriber: LocalDelivery): void {
    this.#shared.get(filter)?.get(group)?.refresh(subscriber)
  }

  /** Returns the highest `GroupMembers.unevenness`, or 0. Scans all shared subscriptions, so it is meant for metrics. */
  sharedUnevenness(): number {
    let highest = 0
    for (const { unevenness = 0 } of this.#sharedGroups()) highest = Math.max(highest, unevenness)
    return highest
  }

  *#sharedGroups(): Iterable<GroupMembers> {
    for (const filter of this.#shared.filters()) yield* this.#shared.get(filter)?.values() ?? []
  }

  add(subscription: LocalSubscription): boolean {
    const { group } = subscription
    if (group !== undefined) return this.#addShared(subscription, group)
    const isNew = this.#addOrdinary(subscription)
    const { filter, subscriber } = subscription
    if (subscriber.partitionRoute !== undefined) {
      this.#parts
        .getOrInsert(subscriber.partitionRoute, new Map())
        .getOrInsert(filter, new Set())
        .add(subscriber)
      if (isNew) this.#partsAlone.add(filter)
      return false
    }
    return isNew || (this.#partsAlone.size > 0 && this.#partsAlone.delete(filter))
  }

  remove(filter: string, group: string | undefined, subscriber: LocalDelivery): boolean {
    if (group !== undefined) return this.#removeShared(filter, group, subscriber)
    if (subscriber.partitionRoute !== undefined)
      this.#removePart(subscriber.partitionRoute, filter, subscriber)
    return this.#removeOrdinary(filter, subscriber) && !this.#partsAlone.delete(filter)
  }

  pack(
    subscriber: LocalDelivery,
    subscriptions: readonly LocalSubscription[],
    onAdded: (filter: string) => void,
  ): number {
    return this.#packed.add(subscriber, subscriptions, (subscription, canHash) => {
      const { filter } = subscription
      const held = this.#ordinary.get(filter)
      if (!canHash || (held !== undefined && !isOnlyOf(held, subscriber))) {
        if (subscriptionOf(held, subscriber) === undefined && this.add(subscription)) onAdded(filter)
        return false
      }
      if (held !== undefined) this.#ordinary.delete(filter)
      else {
        this.subscriptionCount++
        invalidate(this.#cache, filter)
        onAdded(filter)
      }
      return true
    })
  }

  adoptList(
    subscriber: LocalDelivery | SubscriberLoader,
    list: string,
    interest: Pick<InterestListener, 'added' | 'addedExact'>,
  ): number {
    const before = this.#packed.size
    const slot = this.#packed.adopt(subscriber, list, this.#ordinary, interest)
    this.subscriptionCount += this.#packed.size - before
    this.#cache.clear()
    return slot
  }

  setSubscriber(slot: number, subscriber: LocalDelivery): void {
    this.#packed.setSubscriber(slot, subscriber)
  }

  readPacked(slot: number): readonly LocalSubscription[] {
    return this.#packed.read(slot).map(({ subscription }) => subscription)
  }

  unpack(slot: number): readonly LocalSubscription[] {
    return this.#packed.delete(slot).map(({ subscription, isHashed }) => {
      const { filter, subscriber } = subscription
      if (!isHashed) return subscriptionOf(this.#ordinary.get(filter), subscriber) ?? subscription
      this.#ordinary.set(filter, subscription)
      return subscription
    })
  }

  hasPart(partitionRoute: string, filter: string): boolean {
    return this.#parts.get(partitionRoute)?.has(filter) === true
  }

  #removePart(partitionRoute: string, filter: string, subscriber: LocalDelivery): void {
    const filters = this.#parts.get(partitionRoute)
    const holders = filters?.get(filter)
    holders?.delete(subscriber)
    if (holders?.size === 0) filters?.delete(filter)
    if (filters?.size === 0) this.#parts.delete(partitionRoute)
  }

  match(topic: string, mayCache = true): readonly LocalMatch[] {
    if (!mayCache) return this.#find(topic)
    const cached = this.#cache.get(topic)
    if (cached !== undefined) return cached
    const result = this.#find(topic)
    this.#cache.set(topic, result)
    return result
  }

  matchShared(topic: string): readonly SharedGroup[] {
    if (this.#shared.size === 0) return NO_GROUPS
    const cached = this.#sharedCache.get(topic)
    if (cached !== undefined) return cached
    const result = this.groupsFor(topic)
    this.#sharedCache.set(topic, result)
    return result
  }

  clearMatchCache(): void {
    this.#cache.clear()
  }

  /** Number of distinct wildcard filters of ordinary subscriptions. */
  get wildcardFilterCount(): number {
    return this.#ordinary.wildcardFilters.size + this.#packed.wildcardCount
  }

  *wildcardFilters(): Iterable<string> {
    yield* this.#ordinary.wildcardFilters.keys()
    for (const filter of this.#packed.filters()) if (hasWildcard(filter)) yield filter
  }

  /** True if some session has an ordinary subscription with exactly this filter. */
  hasFilter(filter: string): boolean {
    return this.#ordinary.get(filter) !== undefined || this.#packed.has(filter)
  }

  /**
   * True if this non-shared filter has a subscriber that `isCounted` accepts. A filter in `PackedSubscriptions` counts without that check;
   * its subscriber is always a client.
   */
  hasSubscriber(filter: string, isCounted: (subscriber: LocalDelivery) => boolean): boolean {
    const held = this.#ordinary.get(filter)
    if (!(held instanceof Map))
      return held === undefined ? this.#packed.has(filter) : isCounted(held.subscriber)
    for (const subscriber of held.keys()) if (isCounted(subscriber)) return true
    return false
  }

  /** Like `match`, but uncached, without the ACL check and without merging a subscriber's subscriptions. */
  *subscriptionsFor(topic: string): Iterable<LocalSubscription> {
    const matched: FilterSubscriptions[] = []
    this.#ordinary.match(topic, matched)
    this.#packed.match(topic, matched)
    for (const entry of matched) yield* subscriptionsOf(entry)
  }

  /** Like `matchShared`, but uncached. */
  groupsFor(topic: string): readonly SharedGroup[] {
    const matched: Map<string, GroupMembers>[] = []
    this.#shared.match(topic, matched)
    return matched.flatMap(groups => [...groups.values()])
  }

  /** Adds or replaces a non-shared subscription. Returns true if it is the filter's first. */
  #addOrdinary(subscription: LocalSubscription): boolean {
    const { filter, subscriber } = subscription
    invalidate(this.#cache, filter)
    const held = this.#ordinary.get(filter) ?? this.#packed.promote(filter)
    if (held === undefined) {
      this.#ordinary.set(filter, subscription)
      this.subscriptionCount++
      return true
    }
    if (held instanceof Map) {
      if (!held.has(subscriber)) this.subscriptionCount++
      held.set(subscriber, subscription)
    } else if (held.subscriber === subscriber) {
      this.#ordinary.set(filter, subscription)
    } else {
      const both = new Map<LocalDelivery, LocalSubscription>()
      this.#ordinary.set(filter, both.set(held.subscriber, held).set(subscriber, subscription))
      this.subscriptionCount++
    }
    return false
  }

  /** Returns true if the filter's last subscription was removed. */
  #removeOrdinary(filter: string, subscriber: LocalDelivery): boolean {
    const held = this.#ordinary.get(filter)
    if (subscriptionOf(held, subscriber) === undefined) return false
    if (held instanceof Map) held.delete(subscriber)
    this.subscriptionCount--
    invalidate(this.#cache, filter)
    if (held instanceof Map && held.size > 0) return false
    this.#ordinary.delete(filter)
    return true
  }

  /** Returns true if the group gained a member. */
  #addShared(subscription: LocalSubscription, group: string): boolean {
    const { filter } = subscription
    let groups = this.#shared.get(filter)
    if (groups === undefined) {
      groups = new Map()
      this.#shared.set(filter, groups)
    }
    let members = groups.get(group)
    if (members === undefined) {
      members = new GroupMembers(group, filter)
      groups.set(group, members)
      this.groupCount++
      invalidate(this.#sharedCache, filter)
    }
    if (!members.put(subscription)) return false
    this.subscriptionCount++
    this.sharedSubscriptionCount++
    return true
  }

  /** Returns true if the group lost a member. */
  #removeShared(filter: string, group: string, subscriber: LocalDelivery): boolean {
    const groups = this.#shared.get(filter)
    const members = groups?.get(group)
    if (groups === undefined || members?.delete(subscriber) !== true) return false
    this.subscriptionCount--
    this.sharedSubscriptionCount--
    if (members.size > 0) return true
    groups.delete(group)
    this.groupCount--
    if (groups.size === 0) this.#shared.delete(filter)
    invalidate(this.#sharedCache, filter)
    return true
  }

  #find(topic: string): readonly LocalMatch[] {
    const matched = this.#matched
    this.#ordinary.match(topic, matched)
    this.#packed.match(topic, matched)
    const [first] = matched
    if (first === undefined) return NOBODY
    const result = matched.length === 1 ? subscriptionsOf(first) : mergePerSubscriber(matched)
    matched.length = 0
    return result.every(match => mayRead(match, topic))
      ? result
      : result.filter(match => mayRead(match, topic))
  }
}

function mayRead({ subscriber }: LocalMatch, topic: string): boolean {
  return subscriber.mayRead?.(topic) ?? true
}

function invalidate(cache: MatchCache<unknown>, filter: string): void {
  if (hasWildcard(filter)) cache.clear()
  else cache.delete(filter)
}

function subscriptionsOf(entry: FilterSubscriptions): readonly LocalSubscription[] {
  return entry instanceof Map ? [...entry.values()] : [entry]
}

function subscriptionOf(
  entry: FilterSubscriptions | undefined,
  subscriber: LocalDelivery,
): LocalSubscription | undefined {
  if (entry instanceof Map) return entry.get(subscriber)
  return entry?.subscriber === subscriber ? entry : undefined
}

function isOnlyOf(entry: FilterSubscriptions, subscriber: LocalDelivery): boolean {
  return entry instanceof Map ? entry.size === 1 && entry.has(subscriber) : entry.subscriber === subscriber
}

function mergePerSubscriber(matched: readonly FilterSubscriptions[]): readonly LocalMatch[] {
  const bySubscriber = Map.groupBy(matched.flatMap(subscriptionsOf), ({ subscriber }) => subscriber)
  return Array.from(bySubscriber.values(), mergeSubscriptions)
}

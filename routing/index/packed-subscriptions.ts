/**
 * Compact storage for the subscriptions of offline sessions: one record per session, and a hash table from filter to session.
 * A session stays here after its client reconnects, until its subscriptions are unpacked.
 *
 * Only a filter with a single subscriber is *hashed*, which is the usual case for per-device topics. Wildcard filters are found with one
 * probe per shape (see `shapeOf`). Subscription objects are created when a topic matches. Invariant: the table has exactly the entries that
 * the records mark as hashed, and no filter twice.
 */
import { filterOfShape, shapeOf } from '../../core/filter-shape.ts'
import { limits } from '../../core/limits.ts'
import type {
  InterestListener,
  LocalDelivery,
  LocalSubscription,
  SubscriberLoader,
} from '../../core/ports/routing.ts'
import { splitFilters } from '../../core/subscription-list.ts'
import { hasWildcard } from '../../core/topic.ts'
import { FilterSlots } from './filter-slots.ts'
import {
  hashedFilters,
  hasHashed,
  packRecord,
  subscriptionIn,
  unpackRecord,
  withoutHash,
} from './packed-record.ts'

export class PackedSubscriptions {
  readonly #table: FilterSlots
  /** Number of wildcard filters in the hash table, by their `shapeOf`, such as `LL#` for `devices/7/#`. */
  readonly #shapes = new Map<string, number>()
  /** The packed record of each slot; empty for a free slot. */
  readonly #records: string[] = []
  readonly #subscribers: (LocalDelivery | SubscriberLoader | undefined)[] = []
  readonly #freeSlots: number[] = []

  /** `secret`: 32 random bits, so that clients cannot choose filters whose hashes collide. */
  constructor(secret: number) {
    this.#table = new FilterSlots(secret, (slot, filter) => hasHashed(this.#recordAt(slot), filter))
  }

  /** Number of filters in the hash table. */
  get size(): number {
    return this.#table.size
  }

  get wildcardCount(): number {
    return [...this.#shapes.values()].reduce((sum, count) => sum + count, 0)
  }

  has(filter: string): boolean {
    return this.#table.find(filter) !== -1
  }

  /**
   * Stores the subscriptions and returns their slot. `place` is called for each one, with whether the hash table can take its filter,
   * and returns true to put it there; the caller indexes the others itself.
   */
  add(
    subscriber: LocalDelivery,
    subscriptions: readonly LocalSubscription[],
    place: (subscription: LocalSubscription, canHash: boolean) => boolean,
  ): number {
    const hashed = subscriptions.map(subscription => {
      const { filter } = subscription
      const shape = hasWildcard(filter) ? shapeOf(filter) : undefined
      const hasRoom =
        shape === undefined || this.#shapes.has(shape) || this.#shapes.size < limits.wildcardShapesMax
      if (!place(subscription, hasRoom && !this.has(filter))) return false
      if (shape !== undefined) this.#countShape(shape, 1)
      return true
    })
    const slot = this.#occupy(subscriber, packRecord(subscriptions, hashed))
    this.#hash(slot)
    return slot
  }

  /** See `LocalIndex.adoptList`. `others` holds the filters that are indexed elsewhere. */
  adopt(
    subscriber: LocalDelivery | SubscriberLoader,
    list: string,
    others: { readonly size: number; get(filter: string): unknown },
    interest: Pick<InterestListener, 'added' | 'addedExact'>,
  ): number {
    const { prefix, exact, wildcards } = splitFilters(list)
    const suffixes = wildcards.length === 0 ? exact : exact.concat(wildcards)
    if (others.size > 0 && suffixes.some(suffix => others.get(prefix + suffix) !== undefined)) return -1
    const shapes = wildcards.map(suffix => shapeOf(prefix + suffix))
    if (shapes.some(shape => !this.#shapes.has(shape)) || this.#table.hasAny(prefix, suffixes)) return -1
    const slot = this.#occupy(subscriber, list)
    this.#table.add(slot, prefix, suffixes)
    for (const shape of shapes) this.#countShape(shape, 1)
    for (const suffix of wildcards) interest.added(prefix + suffix)
    if (interest.addedExact?.(prefix, exact) !== true)
      for (const suffix of exact) interest.added(prefix + suffix)
    return slot
  }

  setSubscriber(slot: number, subscriber: LocalDelivery): void {
    this.#subscribers[slot] = subscriber
  }

  /** Returns the subscriptions in a slot, in their original order. */
  read(slot: number): ReturnType<typeof unpackRecord> {
    return unpackRecord(this.#recordAt(slot), this.#subscriberAt(slot))
  }

  /** Frees the slot, removes its filters from the hash table and returns its subscriptions. */
  delete(slot: number): ReturnType<typeof unpackRecord> {
    const entries = this.read(slot)
    this.#unhash(slot)
    for (const { subscription, isHashed } of entries) if (isHashed) this.#forgetShape(subscription.filter)
    this.#records[slot] = ''
    this.#subscribers[slot] = undefined
    this.#freeSlots.push(slot)
    return entries
  }

  /** Removes the filter from the hash table, if it is there, and returns its subscription for the caller to index. */
  promote(filter: string): LocalSubscription | undefined {
    const slot = this.#table.find(filter)
    if (slot === -1) return undefined
    const record = this.#recordAt(slot)
    this.#unhash(slot)
    this.#records[slot] = withoutHash(record, filter, this.#subscriberAt(slot))
    this.#hash(slot)
    this.#forgetShape(filter)
    return subscriptionIn(record, filter, this.#subscriberAt(slot))
  }

  /** Appends the subscriptions in the hash table that match the topic. */
  match(topic: string, into: { push(subscription: LocalSubscription): void }): void {
    if (this.#table.size === 0) return
    this.#matchFilter(topic, into)
    for (const shape of this.#shapes.keys()) {
      const filter = filterOfShape(shape, topic)
      if (filter !== undefined) this.#matchFilter(filter, into)
    }
  }

  /** Snapshot of the hash table's filters. It copies one reference per slot; records are immutable and decoded on iteration. */
  filters(): Iterable<string> {
    return filtersOf(this.#records.slice())
  }

  #matchFilter(filter: string, into: { push(subscription: LocalSubscription): void }): void {
    const slot = this.#table.find(filter)
    if (slot !== -1) into.push(subscriptionIn(this.#recordAt(slot), filter, this.#subscriberAt(slot)))
  }

  #occupy(subscriber: LocalDelivery | SubscriberLoader, record: string): number {
    const slot = this.#freeSlots.pop() ?? this.#records.length
    this.#records[slot] = record
    this.#subscribers[slot] = subscriber
    return slot
  }

  #hash(slot: number): void {
    const { prefix, suffixes } = hashedFilters(this.#recordAt(slot))
    this.#table.add(slot, prefix, suffixes)
  }

  #unhash(slot: number): void {
    const { prefix, suffixes } = hashedFilters(this.#recordAt(slot))
    this.#table.delete(slot, prefix, suffixes)
  }

  #forgetShape(filter: string): void {
    if (hasWildcard(filter)) this.#countShape(shapeOf(filter), -1)
  }

  #countShape(shape: string, change: number): void {
    const count = (this.#shapes.get(shape) ?? 0) + change
    if (count > 0) this.#shapes.set(shape, count)
    else this.#shapes.delete(shape)
  }

  #recordAt(slot: number): string {
    return this.#records[slot] as string
  }

  #subscriberAt(slot: number): LocalDelivery {
    const subscriber = this.#subscribers[slot]
    if (subscriber === undefined) throw new Error(`slot ${slot} holds no packed subscriptions`)
    return typeof subscriber === 'function' ? subscriber(slot) : subscriber
  }
}

function* filtersOf(records: readonly string[]): Iterable<string> {
  for (const record of records) {
    const { prefix, suffixes } = hashedFilters(record)
    for (const suffix of suffixes) yield prefix + suffix
  }
}

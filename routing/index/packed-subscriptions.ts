/**
 * Compact storage for the subscriptions of offline sessions: one record per session, and a hash table from filter to session.
 * A session stays here after its client reconnects, until its subscriptions are unpacked.
 *
 * Only a filter with a single subscriber is *hashed*, which is the usual case for per-device topics. Wildcard filters are found with one
 * probe per shape (see `shapeOf`). Subscription objects are created when a topic matches. Invariant: the table has exactly the entries that
 * the records mark as hashed, and no filter twice.
 */
import { filterOfShape, shapeOf } from '../../core/filter-shape.ts'
import { TopicHasher } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'
import type { InterestListener, LocalDelivery, LocalSubscription } from '../../core/ports/routing.ts'
import { LIST_ENTRIES_MAX, splitFilters } from '../../core/subscription-list.ts'
import { hasWildcard } from '../../core/topic.ts'
import { HashSlots } from './hash-slots.ts'
import {
  hashedFilters,
  hasHashed,
  packRecord,
  subscriptionIn,
  unpackRecord,
  withoutHash,
} from './packed-record.ts'

export class PackedSubscriptions {
  readonly #hasher: TopicHasher
  readonly #table = new HashSlots()
  /** Number of wildcard filters in the hash table, by their `shapeOf`, such as `LL#` for `devices/7/#`. */
  readonly #shapes = new Map<string, number>()
  /** The packed record of each slot; empty for a free slot. */
  readonly #records: string[] = []
  readonly #subscribers: (LocalDelivery | undefined)[] = []
  readonly #freeSlots: number[] = []
  /** Scratch space for the hashes of one list. */
  readonly #listHashes = new Int32Array(LIST_ENTRIES_MAX)
  readonly #holds = (slot: number, filter: string): boolean => hasHashed(this.#recordAt(slot), filter)

  /** `secret`: 32 random bits, so that clients cannot choose filters whose hashes collide. */
  constructor(secret: number) {
    this.#hasher = new TopicHasher(String(secret))
  }

  /** Number of filters in the hash table. */
  get size(): number {
    return this.#table.size
  }

  get wildcardCount(): number {
    return [...this.#shapes.values()].reduce((sum, count) => sum + count, 0)
  }

  has(filter: string): boolean {
    return this.#slotOf(filter) !== -1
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
    const slot = this.#freeSlots.pop() ?? this.#records.length
    this.#records[slot] = ''
    this.#subscribers[slot] = subscriber
    const hashed = subscriptions.map(subscription => {
      const { filter } = subscription
      const shape = hasWildcard(filter) ? shapeOf(filter) : undefined
      const hash = this.#hashOf(filter)
      const hasRoom =
        shape === undefined || this.#shapes.has(shape) || this.#shapes.size < limits.wildcardShapesMax
      if (!place(subscription, hasRoom && this.#table.find(hash, filter, this.#holds) === -1)) return false
      this.#table.add(hash, slot)
      if (shape !== undefined) this.#countShape(shape, 1)
      return true
    })
    this.#records[slot] = packRecord(subscriptions, hashed)
    return slot
  }

  /** See `LocalIndex.adoptList`. `others` holds the filters that are indexed elsewhere. */
  adopt(
    subscriber: LocalDelivery,
    list: string,
    others: { readonly size: number; get(filter: string): unknown },
    interest: Pick<InterestListener, 'added' | 'addedExact'>,
  ): number {
    const { prefix, exact, wildcards } = splitFilters(list)
    const suffixes = wildcards.length === 0 ? exact : exact.concat(wildcards)
    const hashes = this.#listHashes
    if (suffixes.length > hashes.length) return -1
    if (others.size > 0 && suffixes.some(suffix => others.get(prefix + suffix) !== undefined)) return -1
    const shapes = wildcards.map(suffix => shapeOf(prefix + suffix))
    if (shapes.some(shape => !this.#shapes.has(shape))) return -1
    for (let i = 0; i < suffixes.length; i++) {
      this.#hasher.hashParts(prefix, suffixes[i] as string)
      hashes[i] = this.#hasher.high
    }
    if (this.#table.hasAny(hashes, suffixes.length) && suffixes.some(suffix => this.has(prefix + suffix)))
      return -1
    const slot = this.#freeSlots.pop() ?? this.#records.length
    this.#records[slot] = list
    this.#subscribers[slot] = subscriber
    for (let i = 0; i < suffixes.length; i++) this.#table.add(hashes[i] as number, slot)
    for (const shape of shapes) this.#countShape(shape, 1)
    for (const suffix of wildcards) interest.added(prefix + suffix)
    if (interest.addedExact?.(prefix, exact) !== true)
      for (const suffix of exact) interest.added(prefix + suffix)
    return slot
  }

  /** Returns the subscriptions in a slot, in their original order. */
  read(slot: number): ReturnType<typeof unpackRecord> {
    return unpackRecord(this.#recordAt(slot), this.#subscriberAt(slot))
  }

  /** Frees the slot, removes its filters from the hash table and returns its subscriptions. */
  delete(slot: number): ReturnType<typeof unpackRecord> {
    const entries = this.read(slot)
    for (const { subscription, isHashed } of entries) if (isHashed) this.#unhash(subscription.filter, slot)
    this.#records[slot] = ''
    this.#subscribers[slot] = undefined
    this.#freeSlots.push(slot)
    return entries
  }

  /** Removes the filter from the hash table, if it is there, and returns its subscription for the caller to index. */
  promote(filter: string): LocalSubscription | undefined {
    const slot = this.#slotOf(filter)
    if (slot === -1) return undefined
    const record = this.#recordAt(slot)
    this.#unhash(filter, slot)
    this.#records[slot] = withoutHash(record, filter, this.#subscriberAt(slot))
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
    const slot = this.#slotOf(filter)
    if (slot !== -1) into.push(subscriptionIn(this.#recordAt(slot), filter, this.#subscriberAt(slot)))
  }

  #slotOf(filter: string): number {
    return this.#table.size === 0 ? -1 : this.#table.find(this.#hashOf(filter), filter, this.#holds)
  }

  #hashOf(filter: string): number {
    this.#hasher.hash(filter)
    return this.#hasher.high
  }

  #unhash(filter: string, slot: number): void {
    this.#table.delete(this.#hashOf(filter), slot)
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
    return subscriber
  }
}

function* filtersOf(records: readonly string[]): Iterable<string> {
  for (const record of records) yield* hashedFilters(record)
}

import { limits } from '../../core/limits.ts'
import type { LocalDelivery, LocalSubscription, SharedGroup } from '../../core/ports/routing.ts'
import { packetBytesOf, queuedBytes, type Publication } from '../../core/publication.ts'
import { eligibility, type BacklogEntry, type Eligibility } from '../../core/shared-members.ts'
import { FullMembers } from './full-members.ts'

/**
 * A key tries this many of the connected members, so that its choice stays the same while others stall. It then tries only responsive ones.
 */
const STABLE_CHOICES = 16
/** Up to this many members, asking each for its queue space is as cheap as `FullMembers`. */
const SCANNED_MAX = 16

/**
 * The local members of one shared subscription, sorted by client id. The search for a recipient starts at the
 * round-robin position, or at the caller's `ticket` (see `SharedTickets`). A message goes to the first member that can receive it now,
 * else to a busy one with queue space, else to a stalled or, after that, an offline one whose session can store it, else to a full one
 * that `isSuitable`, else to any that may read it. A member that `isUnverified` is chosen only if no other one has space. Invariant:
 * `#connected` and `#responsive` reflect each member's state at its first `put` or latest `refresh`.
 */
export class GroupMembers implements SharedGroup {
  readonly group: string
  readonly filter: string
  readonly #members: LocalSubscription[] = []
  /**
   * The connected members, sorted like `#members`. A separate list avoids scanning many offline members per message.
   */
  readonly #connected: LocalSubscription[] = []
  /** The connected members that are not stalled, for the same reason. */
  readonly #responsive: LocalSubscription[] = []
  #turn = 0
  /** Numbers of recent messages given to each member, indexed like `#members`. They are reset whenever membership changes. */
  readonly #given: number[] = []
  #givenTotal = 0
  /** Set by a search that found no member with queue space. */
  #full: FullMembers | undefined

  constructor(group: string, filter: string) {
    this.group = group
    this.filter = filter
  }

  get size(): number {
    return this.#members.length
  }

  get connected(): number {
    return this.#connected.length
  }

  get isStalled(): boolean {
    return this.#connected.length > 0 && this.#responsive.length === 0
  }

  readyMembers(): LocalSubscription[] {
    return this.#responsive.filter(({ subscriber }) => subscriber.canTakeShared)
  }

  hasSpaceFor(message: BacklogEntry): boolean | undefined {
    let hasSpace: false | undefined
    for (const member of this.#members) {
      if (!mayTakeOver(member, message)) continue
      if (member.subscriber.canTakeOrphans !== false) return true
      hasSpace = false
    }
    return hasSpace
  }

  ownerOf(message: BacklogEntry): LocalDelivery | undefined {
    for (let step = 0, count = this.#keyedChoiceCount; step < count; step++) {
      const member = this.#keyedChoice(message.ticket, step)
      if (member.subscriber.isStalled !== true && mayTakeOver(member, message)) return member.subscriber
    }
    return undefined
  }

  /** Adds a member or replaces its subscription. Returns true if it is new. */
  put(subscription: LocalSubscription): boolean {
    const { subscriber } = subscription
    this.#full = undefined
    const known = indexOf(this.#members, subscriber)
    if (known !== -1) {
      this.#members[known] = subscription
      replace(this.#connected, subscription)
      replace(this.#responsive, subscription)
      return false
    }
    const index = upperBound(this.#members, subscriber.clientId)
    this.#members.splice(index, 0, subscription)
    this.#list(subscription)
    this.#given.push(0)
    this.#resetCounts()
    if (index < this.#turn) this.#turn++
    return true
  }

  /** Returns false if the subscriber is not a member. */
  delete(subscriber: LocalDelivery): boolean {
    const index = indexOf(this.#members, subscriber)
    if (index === -1) return false
    this.#members.splice(index, 1)
    this.#unlist(subscriber)
    this.#given.pop()
    this.#resetCounts()
    if (index < this.#turn) this.#turn--
    return true
  }

  /** Call when the subscriber's client connects, disconnects, stalls or recovers. */
  refresh(subscriber: LocalDelivery): void {
    this.#full = undefined
    this.#unlist(subscriber)
    const member = this.#members[indexOf(this.#members, subscriber)]
    if (member !== undefined) this.#list(member)
  }

  #list(member: LocalSubscription): void {
    const { isConnected, isStalled } = member.subscriber
    if (isConnected) insert(this.#connected, member)
    if (isConnected && isStalled !== true) insert(this.#responsive, member)
  }

  #unlist(subscriber: LocalDelivery): void {
    remove(this.#connected, subscriber)
    remove(this.#responsive, subscriber)
  }

  next(
    ticket?: number,
    among: Eligibility = eligibility.any,
    publication?: Publication,
    isKeyed = false,
  ): LocalSubscription | undefined {
    const index = this.#nextIndex(ticket, among, publication, isKeyed)
    if (index === -1) return undefined
    if (ticket === undefined) this.#turn = (index + 1) % this.#members.length
    this.#given[index] = (this.#given[index] as number) + 1
    if (++this.#givenTotal >= limits.sharedTallyPerMemberMax * this.#members.length) this.#decayCounts()
    return this.#members[index]
  }

  /**
   * The busiest member's share of recent messages, divided by an even share among the members that are ready now. It is
   * 1 if the load is even, and the number of ready members if one gets everything. Undefined with fewer than two ready
   * members, or too few messages since membership last changed.
   */
  get unevenness(): number | undefined {
    if (this.#givenTotal < limits.sharedTallyPerMemberMin * this.#members.length) return undefined
    const ready = this.readyMembers().length
    if (ready < 2) return undefined
    const most = this.#given.reduce((highest, given) => Math.max(highest, given), 0)
    return (most * ready) / this.#givenTotal
  }

  peek(
    ticket?: number,
    among: Eligibility = eligibility.any,
    publication?: Publication,
    isKeyed = false,
  ): LocalSubscription | undefined {
    return this.#members[this.#nextIndex(ticket, among, publication, isKeyed)]
  }

  /** Returns the index of the best eligible member, or -1. */
  #nextIndex(
    ticket: number | undefined,
    among: Eligibility,
    publication: Publication | undefined,
    isKeyed: boolean,
  ): number {
    const count = this.#members.length
    if (count === 0) return -1
    const first = (ticket ?? this.#turn) % count
    const needsRoom = publication !== undefined && publication.qos > 0
    if (needsRoom && this.#full?.lackRoomFor(queuedBytes(publication)) === true)
      return this.#nextFullIndex(first, among, publication)
    const connected = this.#nextConnected(ticket ?? this.#connectedFrom(first), among, publication, isKeyed)
    if (connected !== undefined) return indexOf(this.#members, connected.subscriber)
    if (among < eligibility.keeping) return -1
    let unverified = -1
    for (let i = 0; i < count; i++) {
      const index = (first + i) % count
      const member = this.#members[index] as LocalSubscription
      if (!hasRoom(member, publication)) continue
      if (member.subscriber.isUnverified !== true) return index
      if (unverified === -1) unverified = index
    }
    if (unverified !== -1) return among === eligibility.keeping ? -1 : unverified
    if (needsRoom && count > SCANNED_MAX) this.#watchFullMembers(publication)
    return this.#nextFullIndex(first, among, publication)
  }

  #watchFullMembers(publication: Publication): void {
    const isMember = (subscriber: LocalDelivery): boolean => indexOf(this.#members, subscriber) !== -1
    this.#full = FullMembers.watch(this.#members, queuedBytes(publication), isMember)
  }

  /** Like `#nextIndex`, if no member has queue space. */
  #nextFullIndex(first: number, among: Eligibility, publication: Publication | undefined): number {
    if (among < eligibility.suitable) return -1
    const count = this.#members.length
    let reader = -1
    for (let i = 0; i < count; i++) {
      const index = (first + i) % count
      const member = this.#members[index] as LocalSubscription
      if (publication === undefined || isSuitable(member, publication)) return index
      if (reader === -1 && mayRead(member, publication.topic)) reader = index
    }
    return among === eligibility.any ? reader : -1
  }

  /** Converts an index of `#members` to that of the next member in `#connected`. */
  #connectedFrom(index: number): number {
    if (this.#connected.length === this.#members.length) return index
    return lowerBound(this.#connected, (this.#members[index] as LocalSubscription).subscriber.clientId)
  }

  #nextConnected(
    start: number,
    among: Eligibility,
    publication: Publication | undefined,
    isKeyed: boolean,
  ): LocalSubscription | undefined {
    const responsive = this.#responsive
    const count = isKeyed ? this.#keyedChoiceCount : responsive.length
    const first = isKeyed ? 0 : this.#responsiveFrom(start)
    let best: LocalSubscription | undefined
    let levelMax = Math.min(among, eligibility.connected)
    for (let step = 0; step < count; step++) {
      const member = isKeyed
        ? this.#keyedChoice(start, step)
        : (responsive[(first + step) % count] as LocalSubscription)
      const level = levelOf(member.subscriber, isKeyed, member.qos === 0 || publication?.qos === 0)
      if (level > levelMax || !hasRoom(member, publication)) continue
      if (level === eligibility.ready) return member
      best = member
      levelMax = level - 1
    }
    return best ?? (among < eligibility.keeping ? undefined : this.#nextWithRoom(start, publication, isKeyed))
  }

  /** Returns the first connected member with queue space, even if it is stalled. */
  #nextWithRoom(
    start: number,
    publication: Publication | undefined,
    isKeyed: boolean,
  ): LocalSubscription | undefined {
    const count = this.#connected.length
    for (let step = 0; step < count; step++) {
      const index = isKeyed ? keyedIndex(start, step, count) : (start + step) % count
      const member = this.#connected[index] as LocalSubscription
      if (hasRoom(member, publication)) return member
    }
    return undefined
  }

  /** Converts a position in `#connected` to the index of the next member in `#responsive`. */
  #responsiveFrom(position: number): number {
    const count = this.#connected.length
    if (this.#responsive.length === count) return position
    return lowerBound(
      this.#responsive,
      (this.#connected[position % count] as LocalSubscription).subscriber.clientId,
    )
  }

  get #keyedChoiceCount(): number {
    const count = this.#connected.length
    return count <= STABLE_CHOICES ? count : STABLE_CHOICES + this.#responsive.length
  }

  #keyedChoice(ticket: number, step: number): LocalSubscription {
    const members = step < STABLE_CHOICES ? this.#connected : this.#responsive
    const choice = step < STABLE_CHOICES ? step : step - STABLE_CHOICES
    return members[keyedIndex(ticket, choice, members.length)] as LocalSubscription
  }

  /** Halves the counts, so that recent messages dominate. */
  #decayCounts(): void {
    this.#givenTotal = 0
    for (let i = 0; i < this.#given.length; i++) {
      const half = (this.#given[i] as number) >>> 1
      this.#given[i] = half
      this.#givenTotal += half
    }
  }

  #resetCounts(): void {
    this.#given.fill(0)
    this.#givenTotal = 0
  }
}

/** Returns the strictest `Eligibility` of a connected member, apart from its queue space. */
function levelOf(subscriber: LocalDelivery, isKeyed: boolean, isQos0: boolean): Eligibility {
  if (subscriber.canTakeShared) return eligibility.ready
  if (subscriber.isStalled === true || (isQos0 && subscriber.isCongested === true)) return eligibility.keeping
  return isKeyed ? eligibility.ready : eligibility.connected
}

/** Returns a key's choice number `step` among `count` members. Second choices vary, so that a skipped member's keys spread evenly. */
function keyedIndex(ticket: number, step: number, count: number): number {
  const offset = step === 0 ? 0 : 1 + ((Math.floor(ticket / count) + step) % (count - 1))
  return (ticket + offset) % count
}

/** True if the member may read the message, and would be sent it at QoS ≥ 1. */
export function mayTakeOver(member: LocalSubscription, { topic, packetBytes }: BacklogEntry): boolean {
  return member.qos > 0 && packetBytes <= sizeLimitOf(member) && mayRead(member, topic)
}

/** True if the member may read the message and accepts its size. At QoS 0 it must be connected, and takes no backlog. */
function isSuitable(member: LocalSubscription, publication: Publication): boolean {
  if (!mayRead(member, publication.topic)) return false
  const { qos, subscriber } = member
  const isQos0 = publication.qos === 0 || qos === 0
  if (isQos0 && (!subscriber.isConnected || publication.isBacklog === true)) return false
  const sizeLimit = sizeLimitOf(member)
  return sizeLimit === Infinity || packetBytesOf(publication) <= sizeLimit
}

/** True if the member `isSuitable` and, unless it receives the message at QoS 0, has queue space. */
function hasRoom(member: LocalSubscription, publication: Publication | undefined): boolean {
  if (publication === undefined) return true
  if (!isSuitable(member, publication)) return false
  return publication.qos === 0 || member.qos === 0 || member.subscriber.hasRoomFor(publication)
}

function sizeLimitOf({ subscriber, subscriptionIdentifiers }: LocalSubscription): number {
  return subscriber.sizeLimit?.(subscriptionIdentifiers) ?? Infinity
}

function mayRead({ subscriber, group }: LocalSubscription, topic: string): boolean {
  return subscriber.mayRead?.(topic, group) ?? true
}

function insert(members: LocalSubscription[], member: LocalSubscription): void {
  members.splice(upperBound(members, member.subscriber.clientId), 0, member)
}

function replace(members: LocalSubscription[], member: LocalSubscription): void {
  const index = indexOf(members, member.subscriber)
  if (index !== -1) members[index] = member
}

function remove(members: LocalSubscription[], subscriber: LocalDelivery): void {
  const index = indexOf(members, subscriber)
  if (index !== -1) members.splice(index, 1)
}

/** Returns the index of the first member with a greater client id. */
function upperBound(members: readonly LocalSubscription[], clientId: string): number {
  let low = 0
  let high = members.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((members[middle] as LocalSubscription).subscriber.clientId <= clientId) low = middle + 1
    else high = middle
  }
  return low
}

/** Returns the index of the first member with an equal or greater client id. */
function lowerBound(members: readonly LocalSubscription[], clientId: string): number {
  let at = upperBound(members, clientId)
  while (at > 0 && members[at - 1]?.subscriber.clientId === clientId) at--
  return at
}

/** Returns the subscriber's index, or -1. Another session with the same client id does not match. */
function indexOf(members: readonly LocalSubscription[], subscriber: LocalDelivery): number {
  const { clientId } = subscriber
  for (let at = upperBound(members, clientId) - 1; at >= 0; at--) {
    const member = members[at] as LocalSubscription
    if (member.subscriber === subscriber) return at
    if (member.subscriber.clientId !== clientId) return -1
  }
  return -1
}

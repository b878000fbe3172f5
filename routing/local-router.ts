/**
 * Hands publications to the matching sessions of this node, a publication that has come by another way before not again.
 *
 * It asks the index, and remembers ids; it forwards nothing. Invariant: what it answers covers everything that anybody to
 * whom the publication was delivered must have on disk, also when the delivery was an earlier one.
 */
import { DEAD_LETTERS_FROM, type Incarnation, type NodeId } from '../src/core/ids.ts'
import { forgetOldest } from '../src/core/forget-oldest.ts'
import { limits } from '../src/core/limits.ts'
import type {
  LocalDelivery,
  LocalIndex,
  LocalSubscription,
  SharedGroup,
  SharedTarget,
} from '../src/core/ports/routing.ts'
import type { SeenJournal } from '../src/core/ports/seen-journal.ts'
import type { SessionJournal } from '../src/core/ports/session-journal.ts'
import { isReserved, type MessageId, type Publication } from '../src/core/publication.ts'
import { takers, type Takers } from '../src/core/shared-members.ts'
import { topicMatches } from '../src/core/topic.ts'
import { everyGroup, isEveryGroup, isLeftOut } from './index/every-group.ts'
import { GivenShares } from './forward/given-shares.ts'
import { SeenMessages } from './forward/seen-messages.ts'
import { isForQueue } from './queue-offers.ts'
import type { SharedTickets } from './index/shared-tickets.ts'
import { TracePoint } from './trace/trace-point.ts'

/** Who sent a publication here. */
export interface Sender {
  /** Undefined: nobody did, it came with a session. */
  readonly nodeId: NodeId | undefined
  readonly incarnation: Incarnation
}

/** What a delivery answers, in place of how many subscribers it matched, when the publication had come before. */
export const DUPLICATE = -1

export interface LocalRouterStats {
  /** Publications not delivered because the same id had come by another way. */
  duplicateIds: number
}

type RouterJournal = Pick<SessionJournal, 'appended' | 'atomically'>

export class LocalRouter {
  readonly stats: LocalRouterStats = { duplicateIds: 0 }
  /** Says whether the publication at hand is traced. */
  readonly point = new TracePoint()
  /** Members whose sessions are on their way to another node. */
  readonly #leaving = new Set<LocalSubscription & SharedTarget>()
  readonly #index: Pick<LocalIndex, 'match' | 'matchShared'>
  /** What a delivery appended to it must be committed before the publication is acknowledged. */
  readonly journal: RouterJournal
  readonly #tickets: SharedTickets
  readonly #seenJournal: SeenJournal
  readonly #seen = new SeenMessages()
  /** Ids with the shared subscription, of what was delivered to members; the oldest are forgotten. */
  readonly #seenShared = new Set<string>()
  /** What this node gave to members of shared subscriptions, here and elsewhere. */
  readonly given: GivenShares

  constructor(
    index: Pick<LocalIndex, 'match' | 'matchShared'>,
    journal: RouterJournal,
    seenJournal: SeenJournal,
    tickets: SharedTickets,
  ) {
    this.#index = index
    this.journal = journal
    this.#seenJournal = seenJournal
    this.#tickets = tickets
    this.given = new GivenShares(seenJournal)
  }

  /** Finds what an earlier life had delivered, and answers which one was the last. Before anything is delivered. */
  async restore(): Promise<Incarnation | undefined> {
    const { ids, shared, life } = await this.#seenJournal.load()
    for (const id of ids) this.#seen.add(id, id.isRelayed)
    for (const key of shared) if (!this.given.restore(key)) this.#seenShared.add(key)
    return life
  }

  /** The node has joined under this incarnation. After `restore`. */
  start(incarnation: Incarnation): void {
    this.#seenJournal.begin(incarnation)
  }

  /** To everybody here, a member of each shared subscription included. */
  deliver(publication: Publication): void {
    this.deliverOrdinary(publication)
    this.deliverToGroup(publication, everyGroup, undefined)
  }

  /** To everybody here, but not to shared subscriptions. Answers how many subscribers it matched. */
  deliverOrdinary(publication: Publication, sender?: Sender): number {
    const { publisher, topic } = publication
    const from = sender?.nodeId
    const matches = this.#index.match(topic)
    for (let i = 0; i < matches.length; i++) {
      const match = matches[i] as (typeof matches)[number]
      // No Local [MQTT-3.8.3-3].
      if (match.noLocal && publisher !== '' && match.subscriber.clientId === publisher) continue
      match.subscriber.deliver(publication, match, from)
    }
    if (this.point.current !== undefined) this.point.current.delivered(matches, publisher)
    return matches.length
  }

  /**
   * As `deliverOrdinary`, for a publication that has an id, from a peer's `sender` or, undefined, from this node on behalf of
   * whoever gave the id. A sender's own ids are numbered per link already and are taken as new, unless they are reserved, or later
   * ones were here before: those others may have published on its behalf. At QoS 2 every id is looked up, and kept with what it
   * brought to disk: this node may have died before the sender heard that it arrived. So are ids that others relay, and reserved
   * ones, this node's own as well: the leader repeats what it does not know to have been published. `DUPLICATE`: the earlier
   * delivery may not be on disk yet.
   */
  deliverOnce(publication: Publication, id: MessageId, sender: Sender | undefined): number {
    // A queue knows them by itself, and takes one that it refused before.
    if (id.incarnation >= DEAD_LETTERS_FROM) return this.deliverOrdinary(publication, sender)
    const { qos } = publication
    const wasRelayed = isRelayed(id, sender)
    const mayBeRepeated = qos === 2 || wasRelayed || this.#seen.isOvertaken(id)
    if (mayBeRepeated && this.#seen.has(id)) {
      this.stats.duplicateIds++
      this.point.current?.span.event('duplicate')
      this.deliverLacking(publication, sender)
      return DUPLICATE
    }
    this.#seen.add(id, wasRelayed)
    const isNoted = sender === undefined ? isReserved(id) : wasRelayed || qos === 2
    if (!isNoted) return this.deliverOrdinary(publication, sender)
    let matchCount = 0
    this.journal.atomically(() => {
      const before = this.journal.appended
      matchCount = this.deliverOrdinary(publication, sender)
      if (this.journal.appended > before) this.#seenJournal.remember({ ...id, isRelayed: wasRelayed })
    })
    return matchCount
  }

  /** To sessions that have come here since this node delivered it, and may lack it. */
  deliverLacking(publication: Publication, sender?: Sender): void {
    for (const match of this.#index.match(publication.topic)) {
      if (match.noLocal && match.subscriber.clientId === publication.publisher) continue
      match.subscriber.deliverLacking?.(publication, match, sender?.nodeId)
    }
  }

  /**
   * As `deliverOnce`, for a client that repeats here what an earlier node of its session took, within a change of the journal:
   * that node may deliver it, too, in this life of the process or the next.
   */
  deliverRepeated(publication: Publication, id: MessageId): number {
    const before = this.journal.appended
    const matchCount = this.deliverOnce(publication, id, undefined)
    if (matchCount > 0 && this.journal.appended > before)
      this.#seenJournal.remember({ ...id, isRelayed: true })
    return matchCount
  }

  /** That was delivered here: should it come from another node, in the next life too, it is a duplicate. */
  noteDelivered(id: MessageId): void {
    if (this.#seen.has(id)) return
    this.#seen.add(id)
    this.#seenJournal.remember({ ...id, isRelayed: false })
  }

  /** As `PublishRouter.memberLeaves`. */
  memberLeaves(member: LocalSubscription): void {
    const { group } = member
    if (group !== undefined) this.#leaving.add({ ...member, group })
  }

  memberGone(subscriber: LocalDelivery): void {
    for (const member of this.#leaving) if (member.subscriber === subscriber) this.#leaving.delete(member)
  }

  /** Of other incarnations, as `PublishRouter.receivedUpTo`; what came for a shared subscription alone is left out. */
  receivedUpTo(): MessageId[] {
    return this.#seen.highest()
  }

  /** Of other incarnations, as `PublishRouter.seenUpTo`. */
  seenUpTo(): MessageId[] {
    return this.#seen.highestOfAll()
  }

  receivedBeyond(): MessageId[] {
    return this.#seen.beyond()
  }

  /** Shared subscriptions here that match. Valid until the next change, not to be modified. */
  groups(topic: string): readonly SharedGroup[] {
    return this.#index.matchShared(topic)
  }

  /**
   * To the member whose turn it is, or whom the strategy has for it, among those that may take it. Returns the journal
   * sequence that must be committed before the publication is acknowledged, 0 for none; undefined
   * when there is none. With `key` the publication is noted under it on disk, before its client can have it.
   */
  deliverToMember(
    publication: Publication,
    group: SharedGroup,
    among: Takers = takers.any,
    key?: string,
  ): number | undefined {
    const before = this.journal.appended
    const member = group.next(this.#tickets.draw(publication), among, publication)
    if (member === undefined) return undefined
    if (key === undefined) member.subscriber.deliver(publication, member)
    else {
      this.journal.atomically(() => {
        this.#seenJournal.rememberShared(key)
        member.subscriber.deliver(publication, member)
      })
    }
    if (this.point.current !== undefined)
      this.point.current.deliveredToMember(member.subscriber.clientId, group)
    const after = this.journal.appended
    return after > before ? after : 0
  }

  /**
   * As `deliverOnce`, to one member of a shared subscription, or of every one for `everyGroup`. Undefined when no member here may
   * take it. Who has had it stays the one: at QoS 2 after a restart, too [MQTT-4.8.2-5].
   */
  deliverToGroup(
    publication: Publication,
    target: SharedTarget,
    sender: Sender | undefined,
  ): number | undefined {
    if (isForQueue(target)) return this.offerToQueue(publication, sender)
    const groups = this.#index.matchShared(publication.topic)
    if (!isEveryGroup(target)) {
      const found = groups.find(({ group, filter }) => group === target.group && filter === target.filter)
      return this.#deliverToOne(publication, target, found, sender)
    }
    let storeSequence = 0
    for (const group of groups) {
      if (isLeftOut(group, target)) continue
      storeSequence = Math.max(storeSequence, this.#deliverToOne(publication, group, group, sender) ?? 0)
    }
    return sender === undefined
      ? storeSequence
      : Math.max(storeSequence, this.#deliverToLeaving(publication, target, sender))
  }

  /**
   * What is published to a durable queue itself: answers as `deliverToGroup`, 0 when there is no such queue here, and undefined when it has
   * no room.
   */
  offerToQueue(publication: Publication, sender: Sender | undefined): number | undefined {
    const { id, topic } = publication
    const isFull = this.#index.match(topic).some(({ subscriber }) => !subscriber.hasRoomFor(publication))
    if (id === undefined || (isFull && !this.#seen.has(id))) return undefined
    const before = this.journal.appended
    const matchCount = this.deliverOnce(publication, id, sender)
    const { appended } = this.journal
    return matchCount === DUPLICATE || appended > before ? appended : 0
  }

  #deliverToOne(
    publication: Publication,
    target: SharedTarget,
    group: SharedGroup | undefined,
    sender: Sender | undefined,
  ): number | undefined {
    const { id, qos } = publication
    if (id === undefined) return group && this.deliverToMember(publication, group, target.among)
    const key = sharedKey(id, target)
    if (this.#hasShared(id, qos, key, sender)) return this.journal.appended
    if (group === undefined) return undefined
    const isKept = qos === 2 && (sender !== undefined || isReserved(id))
    const storeSequence = this.deliverToMember(publication, group, target.among, isKept ? key : undefined)
    // What is refused now may come again, from another life of its sender, when there is a member.
    if (storeSequence !== undefined) this.#rememberShared(key)
    return storeSequence
  }

  #hasShared(id: MessageId, qos: number, key: string, sender: Sender | undefined): boolean {
    if ((qos < 2 && !isRelayed(id, sender)) || !this.#seenShared.has(key)) return false
    this.stats.duplicateIds++
    return true
  }

  /** To members of groups that have no other one here: where they are now, who sent it did not know. */
  #deliverToLeaving(publication: Publication, target: SharedTarget, sender: Sender): number {
    if (this.#leaving.size === 0) return 0
    const before = this.journal.appended
    const served: SharedTarget[] = [...this.#index.matchShared(publication.topic)]
    for (const member of this.#leaving) {
      const isServed = served.some(({ group, filter }) => group === member.group && filter === member.filter)
      if (isServed || isLeftOut(member, target) || !topicMatches(member.filter, publication.topic)) continue
      if (member.subscriber.mayRead?.(publication.topic) === false) continue
      served.push(member)
      const { id, qos } = publication
      if (id !== undefined) {
        const key = sharedKey(id, member)
        if (this.#hasShared(id, qos, key, sender)) continue
        this.#rememberShared(key)
      }
      member.subscriber.deliver(publication, member)
    }
    const after = this.journal.appended
    return after > before ? after : 0
  }

  #rememberShared(key: string): void {
    this.#seenShared.add(key)
    forgetOldest(this.#seenShared, limits.seenNumbersMax)
  }
}

function sharedKey({ incarnation, number }: MessageId, { group, filter }: SharedTarget): string {
  return `${incarnation}/${number}/${group}/${filter}`
}

function isRelayed(id: MessageId, sender: Sender | undefined): boolean {
  return id.incarnation !== sender?.incarnation || isReserved(id)
}

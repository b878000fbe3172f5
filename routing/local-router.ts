/**
 * Delivers publications to this node's matching sessions, and drops duplicates by message id.
 *
 * Invariant: a returned journal sequence covers everything that the recipients must have on disk, even if the delivery
 * happened earlier.
 */
import { DEAD_LETTERS_FROM, type Incarnation, type NodeId } from '../core/ids.ts'
import { evictOldest } from '../core/collections/evict-oldest.ts'
import { limits } from '../core/limits.ts'
import { Discards } from '../core/losses/discards.ts'
import type {
  LocalDelivery,
  LocalIndex,
  LocalMatch,
  LocalSubscription,
  SharedGroup,
  SharedTarget,
} from '../core/ports/routing.ts'
import type { SeenJournal } from '../core/ports/storage/seen-journal.ts'
import type { SessionJournal } from '../core/ports/storage/session-journal.ts'
import { isWillId, type MessageId, type Publication } from '../core/publication.ts'
import { isRefusableTopic } from '../core/queues/queue-names.ts'
import { mayBeFrom } from '../core/retained/retained-origin.ts'
import { eligibility, type Eligibility } from '../core/shared-members.ts'
import { topicMatches } from '../core/topic.ts'
import { everyGroup, includedIn, isEveryGroup } from './index/every-group.ts'
import { findGroup, isSame } from './index/find-group.ts'
import { digestIfLong, SharedDispatchLog } from './forward/shared-dispatch-log.ts'
import { storableWill, WillOrder } from './forward/will-order.ts'
import { SeenMessages } from './forward/seen-messages.ts'
import type { SharedTickets } from './index/shared-tickets.ts'
import type { SubscriptionSource } from './trace/skipped-subscribers.ts'
import { TracePoint } from './trace/trace-point.ts'
import { targetGroupOf } from './wire/forward-codec.ts'

/** The node that forwarded a publication, which need not be the node that assigned its id. */
export interface Sender {
  /** The forwarding node; undefined if the publication arrived with a migrating session. */
  readonly nodeId: NodeId | undefined
  readonly incarnation: Incarnation
}

/** Returned instead of a match count if the publication was already delivered. */
export const DUPLICATE = -1

type RouterIndex = Pick<LocalIndex, 'match' | 'matchShared'> & SubscriptionSource
type RouterJournal = Pick<SessionJournal, 'appended' | 'atomically'>

/** Group name of the forwarding target for queues. It cannot collide with a client's group, whose name has no slash. */
export const QUEUES = '$queue/'

export function isForQueue({ group }: SharedTarget): boolean {
  return group === QUEUES
}

/** True for a PUBLISH frame that the queue's node may refuse; see `QueueOffers`. */
export function isQueueOffer(frame: Uint8Array): boolean {
  return targetGroupOf(frame)?.startsWith(QUEUES) === true
}

/** True if only an offline member of the group could take the publication. */
export function addsToGroupBacklog(group: SharedGroup, publication: Publication): boolean {
  const member = group.peek(undefined, eligibility.any, publication)
  return member !== undefined && addsToBacklog(member, publication)
}

function addsToBacklog({ qos, subscriber }: LocalMatch, publication: Publication): boolean {
  return qos > 0 && subscriber.addsToBacklog?.(publication) === true
}

export class LocalRouter {
  readonly stats = {
    /** Deliveries skipped because the publication's id had already arrived here. */
    duplicateIds: 0,
  }
  /** The hook through which publications are traced and sampled. */
  readonly point = new TracePoint()
  readonly discards = new Discards()
  readonly wills = new WillOrder()
  /** Shared-subscription members whose sessions are migrating to another node. */
  readonly #leaving = new Set<LocalSubscription & SharedTarget>()
  readonly #index: RouterIndex
  /** The session journal. What a delivery appends must be committed before the publication is acknowledged. */
  readonly journal: RouterJournal
  readonly tickets: SharedTickets
  readonly #seenJournal: SeenJournal
  /** The ids of delivered publications, except forwards to shared subscriptions. */
  readonly seen = new SeenMessages()
  /** The latest relayed ids that are not on disk, because their delivery stored nothing. */
  readonly #unstoredRelayed = new Set<MessageId>()
  /** The `sharedKey` of each recent delivery to a member by `deliverToGroup`, for deduplication. The oldest are evicted. */
  readonly #seenShared = new Set<string>()
  /** The nodes, including this one, to which QoS 2 shared-subscription messages other than wills were dispatched. */
  readonly dispatches: SharedDispatchLog

  constructor(index: RouterIndex, journal: RouterJournal, seenJournal: SeenJournal, tickets: SharedTickets) {
    this.#index = index
    this.journal = journal
    this.#seenJournal = seenJournal
    this.tickets = tickets
    this.dispatches = new SharedDispatchLog(seenJournal)
  }

  /** Loads the message ids that earlier incarnations delivered, and returns `SeenEarlier.incarnations`. Call it before `start`. */
  async restore(): Promise<readonly Incarnation[]> {
    const { ids, shared, incarnations } = await this.#seenJournal.load()
    for (const id of ids) this.seen.add(id, id.isRelayed)
    this.seen.restored()
    for (const { will } of ids) if (will !== undefined) this.wills.noteDelivered(will, will.stamp)
    for (const key of shared) if (!this.dispatches.restore(key)) this.#seenShared.add(shortened(key))
    return incarnations
  }

  /** Implements `LocalRouting.noteSubscription`. */
  noteSubscription(): void {
    this.seen.storeHighest(id => this.#seenJournal.remember({ ...id, isRelayed: false }))
    if (this.#unstoredRelayed.size === 0) return
    for (const id of this.#unstoredRelayed) this.#seenJournal.remember({ ...id, isRelayed: true })
    this.#unstoredRelayed.clear()
  }

  /** Called when the node has joined, after `restore`. */
  start(incarnation: Incarnation): void {
    this.#seenJournal.begin(incarnation)
  }

  /** True if the publication would be stored for an offline client's ordinary subscription, or for a queue. */
  addsToBacklog(publication: Publication): boolean {
    return this.#index.match(publication.topic).some(match => addsToBacklog(match, publication))
  }

  /** Returns the subscriptions of the durable queues that would store the publication although they refuse publishers. */
  refusingQueuesOf(publication: Publication): LocalMatch[] {
    return this.#index
      .match(publication.topic)
      .filter(match => match.subscriber.refusesPublishers === true && addsToBacklog(match, publication))
  }

  /** Returns the subscriptions for which a full node would have to keep a forward; none if it would refuse the forward for that target. */
  backlogOfForward(publication: Publication, target: SharedTarget | undefined): LocalMatch[] {
    return this.#recipientsOf(publication, target).filter(
      match => addsToBacklog(match, publication) && match.subscriber.isBeingConsumed !== true,
    )
  }

  #recipientsOf(publication: Publication, target: SharedTarget | undefined): readonly LocalMatch[] {
    const { topic } = publication
    if (target === undefined) return this.#index.match(topic)
    if (isForQueue(target)) return this.#isQueueFull(publication) ? [] : this.#index.match(topic)
    const { among = eligibility.any } = target
    if (among < eligibility.suitable) return []
    const groups = this.groups(topic)
    const addressed = isEveryGroup(target) ? includedIn(target, groups) : [findGroup(groups, target)]
    return addressed.flatMap(group => group?.peek(undefined, among, publication) ?? [])
  }

  /** Delivers to all local subscribers and to one local member of each shared subscription. */
  deliver(publication: Publication): void {
    this.deliverOrdinary(publication)
    this.deliverToGroup(publication, everyGroup, undefined)
  }

  /** Delivers to local ordinary subscriptions. Returns the number of matching subscribers. */
  deliverOrdinary(publication: Publication, sender?: Sender): number {
    const { publisher, topic } = publication
    const from = sender?.nodeId
    const matches = this.#index.match(topic)
    this.point.tracer?.matched(publication, matches, this.#index)
    for (let i = 0; i < matches.length; i++) {
      const match = matches[i] as LocalMatch
      // No Local [MQTT-3.8.3-3].
      if (match.noLocal && publisher !== '' && match.subscriber.clientId === publisher) continue
      match.subscriber.deliver(publication, match, from)
    }
    return matches.length
  }

  /**
   * Like `deliverOrdinary`, but returns `DUPLICATE` for a known id; the earlier delivery may not be on disk yet.
   * `sender` is undefined if the publication is published on this node.
   *
   * The link already deduplicates a sender's own ids. An id is therefore looked up only if it may arrive by two paths (the sender is not
   * its origin, it is a will's, or `isOvertaken` is true), or at QoS 2, since this node may have crashed before acknowledging. A delivery
   * that writes to the journal also persists the id in three cases: a QoS 2 forward, a forward whose sender is not the origin, and any
   * will, because the leader republishes unconfirmed wills.
   */
  deliverOnce(received: Publication, id: MessageId, sender: Sender | undefined): number {
    // Messages moved between queues, such as dead letters, are not deduplicated here. The queue does that, and may accept one that it
    // refused earlier.
    if (id.incarnation >= DEAD_LETTERS_FROM) return this.deliverOrdinary(received, sender)
    const { qos } = received
    const wasRelayed = isRelayed(id, sender)
    const isStoredAgain = wasRelayed && qos === 2 && hasNewStamp(received, id)
    const publication = isStoredAgain ? { ...received, isStoredAgain } : received
    const mayBeRepeated = qos === 2 || wasRelayed || this.seen.isOvertaken(id)
    if (mayBeRepeated && this.seen.has(id)) {
      this.stats.duplicateIds++
      this.point.current?.span.event('duplicate')
      this.deliverIfMissed(publication, sender)
      return DUPLICATE
    }
    this.seen.add(id, wasRelayed, qos === 2)
    const isOld = mayBeRepeated && sender !== undefined && this.seen.precedesRestored(id)
    const isResent = isOld && !isRefusableTopic(received.topic)
    const isNoted = sender === undefined ? isWillId(id) : wasRelayed || qos === 2
    if (!isNoted) return this.#deliverFirst(publication, sender, wasRelayed, isResent)
    let matchCount = 0
    this.journal.atomically(() => {
      const before = this.journal.appended
      matchCount = this.#deliverFirst(publication, sender, wasRelayed, isResent)
      if (this.journal.appended > before)
        this.#seenJournal.remember({ ...id, isRelayed: wasRelayed, will: storableWill(publication) })
      else if (wasRelayed && !isWillId(id))
        evictOldest(this.#unstoredRelayed.add(id), limits.pendingForwardsMax)
    })
    if (matchCount > 0 && isWillId(id) && publication.stamp !== undefined)
      this.wills.noteDelivered(publication, publication.stamp)
    return matchCount
  }

  /**
   * Delivers a publication whose id is new here. After a queue resize, a relayed QoS 2 publication also goes to `deliverIfMissed`, because
   * it may be a retransmission that now belongs to another partition.
   */
  #deliverFirst(
    publication: Publication,
    sender: Sender | undefined,
    wasRelayed: boolean,
    isResent: boolean,
  ): number {
    if (isResent) return this.#deliverResent(publication, sender)
    const matchCount = this.deliverOrdinary(publication, sender)
    if (wasRelayed && publication.qos === 2 && publication.resizeNumber !== undefined)
      this.deliverIfMissed(publication, sender)
    return matchCount
  }

  /**
   * Handles a forward that an earlier incarnation of this node has received if it was routed here. Only a migrated session can lack it,
   * because the original may have gone to its previous owner. Any other subscription has it, or began after it had arrived.
   */
  #deliverResent(publication: Publication, sender: Sender | undefined): typeof DUPLICATE {
    this.stats.duplicateIds++
    for (const match of this.#index.match(publication.topic)) {
      const { subscriber } = match
      if (match.noLocal && subscriber.clientId === publication.publisher) continue
      if ((subscriber.tails?.length ?? 0) > 0) subscriber.deliver(publication, match, sender?.nodeId)
      else subscriber.deliverIfMissed?.(publication, match, sender?.nodeId)
    }
    return DUPLICATE
  }

  /** Delivers a retransmitted publication to the matching sessions that may have missed it in a migration or a queue resize. */
  deliverIfMissed(publication: Publication, sender?: Sender): void {
    for (const match of this.#index.match(publication.topic)) {
      if (match.noLocal && match.subscriber.clientId === publication.publisher) continue
      match.subscriber.deliverIfMissed?.(publication, match, sender?.nodeId)
    }
  }

  /**
   * Offers a forward that has expired to the matching sessions; see `LocalDelivery.deliverExpired`. Its id counts as delivered: time on a
   * link does not count towards expiry, so a copy on a slower path could otherwise be delivered after the publisher's later messages.
   */
  deliverExpired(publication: Publication, sender: Sender): void {
    const { id, qos } = publication
    if (id !== undefined && !this.seen.has(id)) this.seen.add(id, isRelayed(id, sender), qos === 2)
    for (const match of this.#index.match(publication.topic))
      match.subscriber.deliverExpired?.(publication, match, sender.nodeId)
  }

  /**
   * Like `deliverOnce`, for a client's retransmission of a message that the session's previous owner received. That
   * node may forward the message here too, even after a restart. Call this inside a journal transaction.
   */
  deliverRepeated(publication: Publication, id: MessageId): number {
    const before = this.journal.appended
    const matchCount = this.deliverOnce(publication, id, undefined)
    if (matchCount > 0 && this.journal.appended > before)
      this.#seenJournal.remember({ ...id, isRelayed: true })
    return matchCount
  }

  /** Persists an id as delivered unless it was seen before, so that a duplicate from another node is dropped even after a restart. */
  noteDelivered(id: MessageId): void {
    if (this.seen.has(id)) return
    this.seen.add(id)
    this.#seenJournal.remember({ ...id, isRelayed: false })
  }

  /** Registers a shared-subscription member that is migrating away; see `LocalRouting.memberLeaves`. */
  memberLeaves(member: LocalSubscription): void {
    const { group } = member
    if (group !== undefined) this.#leaving.add({ ...member, group })
  }

  memberGone(subscriber: LocalDelivery): void {
    for (const member of this.#leaving) if (member.subscriber === subscriber) this.#leaving.delete(member)
  }

  receivedBeyond(): MessageId[] {
    return this.seen.beyond()
  }

  /** Returns the matching local shared subscriptions. The result is read-only and valid until the index changes. */
  groups(topic: string): readonly SharedGroup[] {
    return this.#index.matchShared(topic)
  }

  /**
   * Delivers to the eligible member that the strategy selects. Returns the journal sequence to commit before
   * acknowledging (0 if none), or undefined if there is no such member. The deduplication `key`, if given, is persisted
   * atomically with the delivery.
   */
  deliverToMember(
    publication: Publication,
    group: SharedGroup,
    among: Eligibility = eligibility.any,
    key?: string,
  ): number | undefined {
    const before = this.journal.appended
    const member = group.next(this.tickets.draw(publication), among, publication, this.tickets.isKeyed)
    if (member === undefined) return undefined
    this.point.current?.matchedMember(member.subscriber.clientId, group)
    if (key === undefined) member.subscriber.deliver(publication, member)
    else {
      this.journal.atomically(() => {
        this.#seenJournal.rememberShared(key)
        member.subscriber.deliver(publication, member)
      })
    }
    const after = this.journal.appended
    return after > before ? after : 0
  }

  /**
   * Delivers to one member of the target group, or of each group that an `everyGroupBut` target includes; a queue target goes to
   * `offerToQueue`. Returns the journal sequence to await, or undefined if a single target group or the queue cannot take the publication.
   * A QoS 2 or relayed publication, or a will, that this method recently delivered to a group does not go to a second member
   * [MQTT-4.8.2-5]. For a QoS 2 forward, that also holds after a restart.
   */
  deliverToGroup(
    publication: Publication,
    target: SharedTarget,
    sender: Sender | undefined,
  ): number | undefined {
    if (isForQueue(target)) return this.offerToQueue(publication, sender)
    const groups = this.#index.matchShared(publication.topic)
    if (!isEveryGroup(target))
      return this.#deliverToOne(publication, target, findGroup(groups, target), sender)
    let storeSequence = 0
    for (const group of includedIn(target, groups))
      storeSequence = Math.max(storeSequence, this.#deliverToOne(publication, group, group, sender) ?? 0)
    return sender === undefined
      ? storeSequence
      : Math.max(storeSequence, this.#deliverToLeaving(publication, target, sender))
  }

  /**
   * Delivers a publication addressed to a durable queue. Returns the journal sequence to await, 0 if there is none (as when the queue is
   * not on this node), or undefined if the publication has no id, or if the queue is full and the id is not in `seen`.
   */
  offerToQueue(publication: Publication, sender: Sender | undefined): number | undefined {
    const { id } = publication
    if (id === undefined) return undefined
    if (this.#isQueueFull(publication) && !this.seen.has(id)) return undefined
    const before = this.journal.appended
    const matchCount = this.deliverOnce(publication, id, sender)
    const { appended } = this.journal
    return matchCount === DUPLICATE || appended > before ? appended : 0
  }

  #isQueueFull(publication: Publication): boolean {
    return this.#index.match(publication.topic).some(({ subscriber }) => !subscriber.hasRoomFor(publication))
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
    const isKept = qos === 2 && (sender !== undefined || isWillId(id))
    const storeSequence = this.deliverToMember(publication, group, target.among, isKept ? key : undefined)
    // A refused message is not remembered: the sender's next incarnation may resend it when there is a member.
    if (storeSequence !== undefined) this.#rememberShared(key)
    return storeSequence
  }

  #hasShared(id: MessageId, qos: number, key: string, sender: Sender | undefined): boolean {
    if ((qos < 2 && !isRelayed(id, sender)) || !this.#seenShared.has(key)) return false
    this.stats.duplicateIds++
    return true
  }

  /** Delivers to migrating members of groups with no other local member, because the sender may not know those members' new node yet. */
  #deliverToLeaving(publication: Publication, target: SharedTarget, sender: Sender): number {
    if (this.#leaving.size === 0) return 0
    const before = this.journal.appended
    let isDuplicate = false
    const served: SharedTarget[] = [...this.#index.matchShared(publication.topic)]
    for (const member of includedIn(target, [...this.#leaving])) {
      const isServed = served.some(group => isSame(group, member))
      if (isServed || !topicMatches(member.filter, publication.topic)) continue
      if (member.subscriber.mayRead?.(publication.topic, member.group) === false) continue
      served.push(member)
      const { id, qos } = publication
      if (id !== undefined) {
        const key = sharedKey(id, member)
        if (this.#hasShared(id, qos, key, sender)) {
          isDuplicate = true // the first delivery may not be on disk yet
          continue
        }
        this.#rememberShared(key)
        if (qos === 2) {
          // The key is stored with the delivery, because the sender resends the forward if this node crashes before accepting it.
          this.journal.atomically(() => {
            this.#seenJournal.rememberShared(key)
            member.subscriber.deliver(publication, member)
          })
          continue
        }
      }
      member.subscriber.deliver(publication, member)
    }
    const after = this.journal.appended
    return isDuplicate || after > before ? after : 0
  }

  #rememberShared(key: string): void {
    this.#seenShared.add(key)
    evictOldest(this.#seenShared, limits.seenNumbersMax)
  }
}

function sharedKey({ incarnation, number }: MessageId, { group, filter }: SharedTarget): string {
  return shortened(`${incarnation}/${number}/${group}/${filter}`)
}

/** Cuts a long key to its message id and a digest. Releases up to 0.6.0 stored the whole key. */
function shortened(key: string): string {
  const digest = digestIfLong(key)
  if (digest === undefined) return key
  return [...key.split('/', 2), digest].join(':') // `join` copies, so the result does not keep `key` alive
}

function isRelayed(id: MessageId, sender: Sender | undefined): boolean {
  return id.incarnation !== sender?.incarnation || isWillId(id)
}

/** False for a pending forward or an outbox that another incarnation sends again unchanged. */
function hasNewStamp({ stamp }: Publication, id: MessageId): boolean {
  return stamp !== undefined && !mayBeFrom(stamp.origin, id.incarnation) && !isWillId(id)
}

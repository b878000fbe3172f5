/**
 * Routes a message published on this node (by a client, a bridge or the broker, or as a will) to local sessions, to every node that may
 * have a subscriber, and to one member of each shared subscription in the cluster.
 *
 * It assigns ids at QoS ≥ 1. A node that receives a forward routes it no further, except by `reassignShared`. Invariant: as far as the
 * other nodes' interest is known and `limits.wildcardVisitsMax` is not exceeded, a publication is first dispatched to one node per
 * shared subscription. A `redispatch` may cause a duplicate.
 */
import type { ClientId, Incarnation, NodeId } from '../core/ids.ts'
import { groupDiscard } from '../core/losses/discards.ts'
import { limits } from '../core/limits.ts'
import type { RetainedEntry } from '../core/ports/retained.ts'
import type {
  Acceptance,
  PendingForward,
  PublishRouter,
  RemoteGroup,
  RemoteIndex,
  SharedGroup,
  SharedTarget,
} from '../core/ports/routing.ts'
import { isWillId, type MessageId, type Publication } from '../core/publication.ts'
import { eligibility } from '../core/shared-members.ts'
import { everyGroupBut, isEveryGroup } from './index/every-group.ts'
import { findGroup } from './index/find-group.ts'
import { addsToGroupBacklog, DUPLICATE, type LocalRouter, isForQueue } from './local-router.ts'
import { interestedIn, type IsForPart } from './interested-nodes.ts'
import type { SharedDispatch } from './forward/shared-dispatch-log.ts'
import { CountingAcceptance } from '../core/counting-acceptance.ts'
import { MessageIds } from './forward/message-ids.ts'
import type { PeerForwarder } from './forward/peer-forwarder.ts'
import type { BatchSender } from './retained/batch-sender.ts'
import { QueueOffers } from './queue-offers.ts'
import { SharedMovePlanner } from './shared-move-planner.ts'
import type { MatchedGroup, SharedGroups } from './index/shared-groups.ts'

type RouterRemote = Pick<RemoteIndex, 'match' | 'matchParts' | 'matchShared' | 'unknownNodes'>
type RouterForwarder = Pick<
  PeerForwarder,
  'forward' | 'forwardToGroup' | 'members' | 'takeOver' | 'isLinked' | 'isSpooling' | 'isOutboxRefusing'
> &
  Partial<Pick<PeerForwarder, 'backlogs' | 'demand'>>

const NO_DISPATCHES: readonly SharedDispatch[] = []

export class MeshRouter implements PublishRouter {
  /** Publication counts by where non-shared subscribers may be: on this node, other nodes, both or none. Excludes `QueueOffers`. */
  readonly stats = { nowhere: 0, here: 0, elsewhere: 0, both: 0 }
  /** The number of those publications that may have a subscriber on another machine. */
  crossNodePublications = 0
  /** True for another worker of this machine. */
  isSibling: (nodeId: NodeId) => boolean = () => false
  /** The number of the latest queue resize that this node's routing has switched to; attached to publications. It only increases. */
  resizeNumber = 0
  /** Chooses the nodes that get a retained message at once. If undefined, all members do. */
  retained: Pick<BatchSender, 'distribute'> | undefined
  readonly moves: SharedMovePlanner
  readonly local: LocalRouter
  readonly #remote: RouterRemote
  readonly #forwarder: RouterForwarder
  readonly #shared: SharedGroups
  readonly #ids = new MessageIds()
  readonly #offers: QueueOffers
  /** Returns the other nodes that may have an ordinary subscription or a queue partition for the publication. */
  readonly interestedIn: (publication: Publication) => readonly NodeId[]

  /** Without `isForPart`, every queue partition is also sent the other partitions' messages, and ignores them. */
  constructor(
    local: LocalRouter,
    remote: RouterRemote,
    forwarder: RouterForwarder,
    shared: SharedGroups,
    isForPart: IsForPart = () => true,
  ) {
    this.local = local
    this.#remote = remote
    this.#forwarder = forwarder
    this.#shared = shared
    this.interestedIn = publication => interestedIn(remote, publication, isForPart)
    this.#offers = new QueueOffers({ local, forwarder, interestedIn: this.interestedIn })
    const match = this.#matched.bind(this)
    this.moves = new SharedMovePlanner({ local, shared, match, remote, queries: forwarder.demand })
  }

  /** Called when the node has joined. Publications get ids from then on. */
  start(incarnation: Incarnation): void {
    this.#ids.start(incarnation)
    this.local.start(incarnation)
  }

  reserveId(): MessageId | undefined {
    return this.#ids.reserve()
  }

  receivedUpTo(): readonly MessageId[] {
    return this.#withOwn(this.local.seen.highest())
  }

  seenUpTo(): readonly MessageId[] {
    return this.#withOwn(this.local.seen.highestOfAll())
  }

  #withOwn(others: readonly MessageId[]): readonly MessageId[] {
    const { last } = this.#ids
    return last === undefined ? others : [last, ...others.filter(id => id.incarnation !== last.incarnation)]
  }

  addsToBacklog(publication: Publication): boolean {
    const { topic } = publication
    const isSpooling = (nodeId: NodeId): boolean => this.#forwarder.isSpooling(nodeId)
    if (this.local.addsToBacklog(publication) || this.#mayGoTo(topic, isSpooling)) return true
    return this.#groupsOf(topic).some(target => {
      const { local, remote } = this.#matched(topic, target)
      if (remote !== undefined && ![...remote.members.keys()].every(isSpooling)) return false
      return local === undefined || addsToGroupBacklog(local, publication)
    })
  }

  reachesFullBacklog(publication: Publication): boolean {
    const { topic } = publication
    const isFull = (nodeId: NodeId): boolean => this.#forwarder.isOutboxRefusing(nodeId)
    if (this.local.refusingQueuesOf(publication).length > 0 || this.#mayGoTo(topic, isFull)) return true
    return this.#groupsOf(topic).some(target => {
      const { local, remote } = this.#matched(topic, target)
      return local === undefined && remote !== undefined && remote.members.keys().every(isFull)
    })
  }

  /** True if one of the selected nodes may have an ordinary subscription or a queue partition for the topic. */
  #mayGoTo(topic: string, isSelected: (nodeId: NodeId) => boolean): boolean {
    if (this.#remote.match(topic).some(isSelected)) return true
    // Every partition of a queue counts, because the choice may depend on the id, which is not assigned yet.
    return this.#remote.matchParts(topic).some(({ members }) => members.keys().some(isSelected))
  }

  peerWithoutSpace(publication: Publication): NodeId | undefined {
    const { backlogs } = this.#forwarder
    if (backlogs === undefined || backlogs.isEmpty) return undefined
    const { topic } = publication
    for (const group of this.#remote.matchShared(topic) ?? []) {
      const nodeIds = [...group.members.keys()]
      if (nodeIds.length === 0 || !nodeIds.every(nodeId => backlogs.hasGroup(nodeId, group))) continue
      const member = this.#matched(topic, group).local?.peek(undefined, eligibility.any, publication)
      if (member?.subscriber.hasRoomFor(publication) !== true) return nodeIds[0]
    }
    return backlogs.nodeFor(topic)
  }

  publish(publication: Publication, acceptance: Acceptance | undefined): void {
    if (this.local.point.isActive) this.#routeObserved(publication, acceptance)
    else this.#route(publication, acceptance)
  }

  #routeObserved(publication: Publication, acceptance: Acceptance | undefined): void {
    const { tracer, sampler } = this.local.point
    sampler?.(publication)
    const traced = tracer?.begin(publication, acceptance)
    if (tracer === undefined || traced === undefined) {
      this.#route(publication, acceptance)
      return
    }
    tracer.during(traced, () => this.#route(publication, acceptance))
    if (publication.qos === 0) traced.span.end()
  }

  #route(publication: Publication, acceptance: Acceptance | undefined): void {
    const existingId = publication.id
    if (existingId === undefined && publication.qos > 0) identify(publication, this.#ids.next())
    if (this.resizeNumber > 0) setResizeNumber(publication, this.resizeNumber)
    if (acceptance?.refuse !== undefined) {
      this.#offers.offer(publication, acceptance)
      return
    }
    const before = acceptance === undefined ? 0 : this.local.journal.appended
    const matchCount =
      existingId === undefined
        ? this.local.deliverOrdinary(publication)
        : this.local.deliverOnce(publication, existingId, undefined)
    if (acceptance !== undefined) {
      const { appended } = this.local.journal
      if (appended > before || matchCount === DUPLICATE) acceptance.requireCommitted(appended)
    }
    const interested = this.interestedIn(publication)
    const isHere = matchCount > 0
    if (interested.length === 0) this.stats[isHere ? 'here' : 'nowhere']++
    else this.stats[isHere ? 'both' : 'elsewhere']++
    if (!interested.every(this.isSibling)) this.crossNodePublications++
    const nodes =
      publication.stamp === undefined
        ? interested
        : this.#retainingNodes(publication as RetainedEntry, interested)
    for (let i = 0; i < nodes.length; i++) {
      this.#forwarder.forward(nodes[i] as string, publication, acceptance)
    }
    this.#routeShared(publication, interested, acceptance, NO_DISPATCHES)
  }

  /** Routes to the matching shared subscriptions. `dispatched` lists those to skip, because an earlier attempt already dispatched to them. */
  #routeShared(
    publication: Publication,
    interested: readonly NodeId[],
    acceptance: Acceptance | undefined,
    dispatched: readonly SharedDispatch[],
  ): void {
    const here = without(this.local.groups(publication.topic), dispatched)
    const there = this.#remote.matchShared(publication.topic)
    if (there === undefined) {
      this.#publishToEveryGroup(publication, interested, acceptance, dispatched)
      return
    }
    const elsewhere = without(there, dispatched)
    if (here.length > 0 || elsewhere.length > 0) this.#publishShared(publication, here, elsewhere, acceptance)
    if (publication.qos > 0) this.#publishToUnknown(publication, here, there, acceptance, dispatched)
  }

  /** Returns `interested` plus the members that do not get the message in a batch: every node stores it for later subscribers. */
  #retainingNodes(entry: RetainedEntry, interested: readonly NodeId[]): readonly NodeId[] {
    if (this.retained !== undefined) return this.retained.distribute(entry, interested)
    const { members } = this.#forwarder
    return interested.length === 0 ? members : [...new Set([...interested, ...members])]
  }

  repeat(publication: Publication, acceptance: Acceptance, isFromElsewhere: boolean): void {
    const { id, topic } = publication
    if (this.resizeNumber > 0) setResizeNumber(publication, this.resizeNumber)
    if (id !== undefined) {
      const before = this.local.journal.appended
      const isDuplicate = isFromElsewhere && this.local.deliverRepeated(publication, id) === DUPLICATE
      if (!isFromElsewhere) this.local.deliverIfMissed(publication)
      const { appended } = this.local.journal
      if (appended > before || isDuplicate) acceptance.requireCommitted(appended)
    }
    const nodes = this.interestedIn(publication)
    const isStoredAgain = isFromElsewhere && publication.stamp !== undefined
    for (const nodeId of isStoredAgain ? this.#retainingNodes(publication as RetainedEntry, nodes) : nodes)
      this.#forwarder.forward(nodeId, publication, acceptance)
    const earlier = id === undefined ? NO_DISPATCHES : this.local.dispatches.of(id, this.#groupsOf(topic))
    const dispatched = earlier.filter(share => this.#mayStillHave(share, topic))
    for (const { target, nodeId } of dispatched) {
      // The message has already been delivered to a local member, so only wait for the journal to commit.
      if (nodeId === this.self) acceptance.requireCommitted(this.local.journal.appended)
      else this.#forwardToGroup(nodeId, publication, target, acceptance, 0)
    }
    this.#routeShared(publication, nodes, acceptance, dispatched)
  }

  /** True if the node is this one, is a cluster member, has unknown interest, or is still indexed for the group. */
  #mayStillHave({ target, nodeId }: SharedDispatch, topic: string): boolean {
    if (nodeId === this.self || this.#forwarder.members.includes(nodeId)) return true
    const { remote } = this.#matched(topic, target)
    return this.#remote.unknownNodes.includes(nodeId) || remote?.members.has(nodeId) === true
  }

  get self(): NodeId {
    return this.#shared.self
  }

  takeOver(publisher: ClientId, forwards: readonly PendingForward[], acceptance: Acceptance): void {
    this.#forwarder.takeOver(this.#shared.self, publisher, forwards, acceptance)
  }

  /**
   * Dispatches a shared-subscription publication again after `nodeId` did not deliver it. It prefers a live node with known members
   * (possibly `nodeId`, with a less strict `Eligibility`), then an offline one, then a node with unknown interest. The publication is
   * dropped if there is no such node, or after too many attempts. Queue offers and every-group targets can be resent only to `nodeId`.
   */
  redispatch(
    nodeId: NodeId,
    undelivered: Publication,
    target: SharedTarget,
    acceptance: Acceptance | undefined,
    attempt: number,
    wasRefused: boolean,
  ): void {
    if (isForQueue(target)) {
      this.#offers.refused(nodeId, undelivered, acceptance)
      return
    }
    const isStored = acceptance instanceof CountingAcceptance && !isEveryGroup(target)
    const publication = isStored ? { ...undelivered, isBacklog: true } : undelivered
    const nodeCount = this.#forwarder.members.length + 1
    const offersMax = Math.max(limits.sharedOffersMin, limits.sharedOffersPerNode * nodeCount)
    const mayTry = attempt < offersMax + Math.max(limits.sharedFallbackAttemptsMin, nodeCount)
    if (isEveryGroup(target)) {
      // The node is offline or unreachable. Unless it was forgotten, spool the message for it to deliver to its groups after returning.
      if (mayTry) this.#forwardToGroup(nodeId, publication, target, acceptance, attempt)
      return
    }
    const group = this.#matched(publication.topic, target)
    const isLast = attempt >= offersMax
    const among = target.among ?? eligibility.any
    const known = wasRefused
      ? this.#shared.chooseAfterRefusal(group, publication, nodeId, among, isLast)
      : this.#shared.choose(group, publication, undefined, isLast)
    // True if the node refused although any member was eligible, so it has no member of this group that may read the topic.
    const hasNone = wasRefused && among === eligibility.any
    // The last attempts go to each node with unknown interest, whatever its last known members. An offline one gets the message spooled.
    const isSweep = isLast && hasNone
    const unknown = this.#unknownBut(nodeId, isSweep) ?? (hasNone ? undefined : this.#unknownBut(undefined))
    const isOutdated = isSweep && known !== undefined && this.#remote.unknownNodes.includes(known)
    const fallback = isOutdated ? unknown : (known ?? unknown)
    // The search for a connected member continues on the next unknown node. It is bounded, because refusals expire and could restart it.
    // Each known node may refuse twice first: for lack of a ready member, then of a connected one.
    const mayAsk = attempt <= 2 * nodeCount && (!wasRefused || among <= eligibility.connected)
    const asked = mayAsk ? this.#shared.askNext(this.#remote.unknownNodes, fallback, nodeId) : undefined
    const chosen = mayTry ? (asked ?? fallback) : undefined
    if (chosen === undefined) return this.#discardShared(publication, target)
    this.#shared.stats.redispatched++
    this.local.journal.atomically(() => this.#give(chosen, publication, group, target, acceptance, attempt))
  }

  reassignShared(publication: Publication, target: SharedTarget, acceptance: Acceptance, to?: NodeId): void {
    const { id, topic } = publication
    const begun = id && this.local.dispatches.restoredMove(id, target)
    if (begun?.nodeId === this.self) return
    // Use a new id: the old one could be dropped as a duplicate on a node where a member has had the message.
    const again = { ...publication, id: begun?.id ?? this.#ids.next(), isBacklog: true }
    if (begun !== undefined && this.#mayStillHave(begun, topic))
      return this.#forwardToGroup(begun.nodeId, again, target, acceptance, 0)
    const group = this.#matched(topic, target)
    const fallback = this.#shared.choosePlanned(group, again, to) ?? this.#unknownBut(this.self)
    const asked = again.qos > 0 ? this.#shared.askNext(this.#remote.unknownNodes, fallback) : undefined
    const chosen = asked ?? fallback
    if (chosen === undefined) return this.#discardShared(publication, target)
    this.#shared.stats.redispatched++
    this.local.journal.atomically(() => {
      if (again.qos === 2 && again.id !== undefined)
        this.local.dispatches.note(again.id, target, chosen, true, id)
      this.#give(chosen, again, group, target, acceptance, 0)
    })
  }

  #groupsOf(topic: string): readonly SharedTarget[] {
    return [...this.local.groups(topic), ...(this.#remote.matchShared(topic) ?? [])]
  }

  #matched(topic: string, target: SharedTarget): MatchedGroup {
    return {
      local: findGroup(this.local.groups(topic), target),
      remote: findGroup(this.#remote.matchShared(topic) ?? [], target),
    }
  }

  /** Returns the next node after `tried` with unknown interest, by default preferring a live one. Refusals thus reach each in turn. */
  #unknownBut(tried: NodeId | undefined, prefersOffline = false): NodeId | undefined {
    const { unknownNodes } = this.#remote
    const at = tried === undefined ? -1 : unknownNodes.indexOf(tried)
    const others = at === -1 ? unknownNodes : [...unknownNodes.slice(at + 1), ...unknownNodes.slice(0, at)]
    return others.find(nodeId => this.#forwarder.members.includes(nodeId) !== prefersOffline) ?? others[0]
  }

  #publishShared(
    publication: Publication,
    here: readonly SharedGroup[],
    there: readonly RemoteGroup[],
    acceptance: Acceptance | undefined,
  ): void {
    for (const local of here) {
      const remote = findGroup(there, local)
      this.#dispatch(publication, { local, remote }, local, acceptance)
    }
    for (const remote of there) {
      if (findGroup(here, remote) !== undefined) continue
      this.#dispatch(publication, { local: undefined, remote }, remote, acceptance)
    }
  }

  #dispatch(
    publication: Publication,
    group: MatchedGroup,
    target: SharedTarget,
    acceptance: Acceptance | undefined,
  ): void {
    const known = this.#shared.choose(group, publication)
    // At QoS ≥ 1, if no connected member is available, try a node whose subscriptions are not known yet: it may have one.
    const mayAsk = publication.qos > 0
    const fallback = known ?? (mayAsk ? this.#unknownBut(undefined) : undefined)
    const asked = mayAsk ? this.#shared.askNext(this.#remote.unknownNodes, fallback) : undefined
    const chosen = asked ?? fallback
    if (chosen === undefined) this.#discardShared(publication, target)
    else this.#give(chosen, publication, group, target, acceptance, 0)
  }

  #discardShared(publication: Publication, target: SharedTarget): void {
    this.#shared.stats.nobody++
    this.local.discards.report(groupDiscard(target, 'group-empty', publication))
  }

  #give(
    nodeId: NodeId,
    publication: Publication,
    group: MatchedGroup,
    target: SharedTarget,
    acceptance: Acceptance | undefined,
    attempt: number,
  ): void {
    // A publisher whose QoS 2 PUBLISH is journaled (`sendAfter` is set) may retransmit it after this node restarts. Assume the same for a
    // message from an outbox (`CountingAcceptance`), because its outbox record does not store `sendAfter`.
    const mayBeResent = (acceptance?.sendAfter ?? 0) > 0 || acceptance instanceof CountingAcceptance
    if (nodeId !== this.#shared.self) {
      this.#shared.stats.forwarded++
      this.#noteGiven(publication, target, nodeId, mayBeResent)
      const isRerouted = attempt > 0 || acceptance instanceof CountingAcceptance
      // The new choice is committed first. Otherwise a restart could send the message to a second node.
      if (isRerouted && mayBeResent && publication.qos === 2 && acceptance !== undefined)
        acceptance.sendAfter = Math.max(acceptance.sendAfter ?? 0, this.local.journal.appended)
      const asked = this.#shared.targetOf(group, target, publication, nodeId, this.#remote.unknownNodes)
      this.#forwardToGroup(nodeId, publication, asked, acceptance, attempt)
      return
    }
    this.#shared.stats.local++
    // A redispatch is recorded first, so that even a session without a journal waits for that commit before it sends the message.
    if (attempt > 0 && acceptance instanceof CountingAcceptance)
      this.#noteGiven(publication, target, nodeId, true)
    const { local } = group
    // Another node may publish the same will (a reserved id), so a will goes through the deduplicating `deliverToGroup`.
    const storeSequence =
      !isWillId(publication.id) && local !== undefined
        ? this.local.deliverToMember(publication, local)
        : this.local.deliverToGroup(publication, target, undefined)
    const isStored = storeSequence !== undefined && storeSequence > 0
    if (isStored) acceptance?.requireCommitted(storeSequence)
    // A delivery that wrote nothing to the journal does not survive a restart, so its dispatch record need not be persisted.
    if (storeSequence !== undefined) this.#noteGiven(publication, target, nodeId, mayBeResent && isStored)
  }

  /** Records which node got a QoS 2 shared-subscription message, except a will. `isKept` persists that, for resends after a restart. */
  #noteGiven({ id, qos }: Publication, target: SharedTarget, nodeId: NodeId, isKept: boolean): void {
    if (qos === 2 && id !== undefined && !isWillId(id)) this.local.dispatches.note(id, target, nodeId, isKept)
  }

  #forwardToGroup(
    nodeId: NodeId,
    publication: Publication,
    target: SharedTarget,
    acceptance: Acceptance | undefined,
    attempt: number,
  ): void {
    this.#shared.tickets.prepare(publication)
    this.#forwarder.forwardToGroup(nodeId, publication, target, acceptance, attempt)
  }

  /** Asks nodes whose subscriptions are not known yet to deliver to each of their groups that this node did not dispatch to. */
  #publishToUnknown(
    publication: Publication,
    here: readonly SharedGroup[],
    there: readonly RemoteGroup[],
    acceptance: Acceptance | undefined,
    dispatched: readonly SharedDispatch[],
  ): void {
    const { unknownNodes } = this.#remote
    if (unknownNodes.length === 0) return
    const target = everyGroupBut([...here, ...there, ...dispatched.map(share => share.target)])
    for (const nodeId of unknownNodes) {
      this.#forwardToGroup(nodeId, publication, target, acceptance, 0)
    }
  }

  /** Fallback if the remote wildcard search hit its limit: this node and `nodes` each deliver to their own groups. */
  #publishToEveryGroup(
    publication: Publication,
    nodes: readonly NodeId[],
    acceptance: Acceptance | undefined,
    dispatched: readonly SharedDispatch[],
  ): void {
    const target = everyGroupBut(dispatched.map(share => share.target))
    const storeSequence = this.local.deliverToGroup(publication, target, undefined)
    if (storeSequence !== undefined && storeSequence > 0) acceptance?.requireCommitted(storeSequence)
    for (const nodeId of nodes) {
      this.#forwardToGroup(nodeId, publication, target, acceptance, 0)
    }
  }
}

function without<T extends SharedTarget>(
  groups: readonly T[],
  dispatched: readonly SharedDispatch[],
): readonly T[] {
  if (dispatched.length === 0) return groups
  const targets = dispatched.map(({ target }) => target)
  return groups.filter(group => findGroup(targets, group) === undefined)
}

function setResizeNumber(publication: { resizeNumber?: number | undefined }, resizeNumber: number): void {
  publication.resizeNumber ??= resizeNumber
}

/** Sets the id in place, to avoid a copy per message. This is safe because the publication has not been delivered or forwarded yet. */
function identify(publication: { id?: MessageId | undefined }, id: MessageId | undefined): void {
  publication.id = id
}

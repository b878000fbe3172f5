/**
 * Gives a publication to one member of each matching shared subscription in the cluster, and to another if that fails (PROTOCOL 12).
 * `SharedGroups` chooses the nodes.
 *
 * Invariant: as far as the other nodes' interest is known and `limits.wildcardVisitsMax` is not exceeded, a publication is first dispatched
 * to one node per shared subscription. A `redispatch` may cause a duplicate.
 */
import { CountingAcceptance } from '../core/counting-acceptance.ts'
import type { NodeId } from '../core/ids.ts'
import { limits } from '../core/limits.ts'
import { groupDiscard } from '../core/losses/discards.ts'
import type {
  Acceptance,
  RemoteGroup,
  RemoteIndex,
  SharedGroup,
  SharedTarget,
} from '../core/ports/routing.ts'
import { isWillId, type Publication } from '../core/publication.ts'
import { eligibility } from '../core/shared-members.ts'
import type { MessageIds } from './forward/message-ids.ts'
import type { PeerForwarder } from './forward/peer-forwarder.ts'
import type { SharedDispatch } from './forward/shared-dispatch-log.ts'
import { everyGroupBut, isEveryGroup } from './index/every-group.ts'
import { findGroup } from './index/find-group.ts'
import type { MatchedGroup, SharedGroups } from './index/shared-groups.ts'
import type { LocalRouter } from './local-router.ts'

interface DispatcherComponents {
  readonly local: LocalRouter
  readonly remote: Pick<RemoteIndex, 'matchShared' | 'unknownNodes'>
  readonly forwarder: Pick<PeerForwarder, 'forwardToGroup' | 'members'>
  readonly shared: SharedGroups
  readonly ids: MessageIds
}

const NO_DISPATCHES: readonly SharedDispatch[] = []

export class SharedDispatcher {
  readonly #local: LocalRouter
  readonly #remote: DispatcherComponents['remote']
  readonly #forwarder: DispatcherComponents['forwarder']
  readonly #shared: SharedGroups
  readonly #ids: MessageIds

  constructor({ local, remote, forwarder, shared, ids }: DispatcherComponents) {
    this.#local = local
    this.#remote = remote
    this.#forwarder = forwarder
    this.#shared = shared
    this.#ids = ids
  }

  /**
   * Routes to the matching shared subscriptions. `dispatched` lists those to skip, because an earlier attempt already dispatched to them.
   */
  route(
    publication: Publication,
    interested: readonly NodeId[],
    acceptance: Acceptance | undefined,
    dispatched = NO_DISPATCHES,
  ): void {
    const here = without(this.#local.groups(publication.topic), dispatched)
    const there = this.#remote.matchShared(publication.topic)
    if (there === undefined) {
      this.#publishToEveryGroup(publication, interested, acceptance, dispatched)
      return
    }
    const elsewhere = without(there, dispatched)
    if (here.length > 0 || elsewhere.length > 0) this.#publishShared(publication, here, elsewhere, acceptance)
    if (publication.qos > 0) this.#publishToUnknown(publication, here, there, acceptance, dispatched)
  }

  /** Routes a retransmitted publication. Each group gets it on the node that was chosen the first time, if that node may still have it. */
  repeat(publication: Publication, nodes: readonly NodeId[], acceptance: Acceptance): void {
    const { id, topic } = publication
    const earlier = id === undefined ? NO_DISPATCHES : this.#local.dispatches.of(id, this.matching(topic))
    const dispatched = earlier.filter(share => this.#mayStillHave(share, topic))
    for (const { target, nodeId } of dispatched) {
      // The message has already been delivered to a local member, so only wait for the journal to commit.
      if (nodeId === this.#shared.self) acceptance.requireCommitted(this.#local.journal.appended)
      else this.#forwardToGroup(nodeId, publication, target, acceptance, 0)
    }
    this.route(publication, nodes, acceptance, dispatched)
  }

  /** True if the node is this one, is a cluster member, has unknown interest, or is still indexed for the group. */
  #mayStillHave({ target, nodeId }: SharedDispatch, topic: string): boolean {
    if (nodeId === this.#shared.self || this.#forwarder.members.includes(nodeId)) return true
    const { remote } = this.find(topic, target)
    return this.#remote.unknownNodes.includes(nodeId) || remote?.members.has(nodeId) === true
  }

  /**
   * Dispatches a shared-subscription publication again after `nodeId` did not deliver it. It prefers a live node with known members
   * (possibly `nodeId`, with a less strict `Eligibility`), then an offline one, then a node with unknown interest. The publication is
   * dropped if there is no such node, or after too many attempts. An every-group target can be resent only to `nodeId`.
   */
  redispatch(
    nodeId: NodeId,
    undelivered: Publication,
    target: SharedTarget,
    acceptance: Acceptance | undefined,
    attempt: number,
    wasRefused: boolean,
  ): void {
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
    const group = this.find(publication.topic, target)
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
    this.#local.journal.atomically(() => this.#give(chosen, publication, group, target, acceptance, attempt))
  }

  /** See `PublishRouter.reassignShared`. */
  reassign(publication: Publication, target: SharedTarget, acceptance: Acceptance, to?: NodeId): void {
    const { id, topic } = publication
    const begun = id && this.#local.dispatches.restoredMove(id, target)
    if (begun?.nodeId === this.#shared.self) return
    // Use a new id: the old one could be dropped as a duplicate on a node where a member has had the message.
    const again = { ...publication, id: begun?.id ?? this.#ids.next(), isBacklog: true }
    if (begun !== undefined && this.#mayStillHave(begun, topic))
      return this.#forwardToGroup(begun.nodeId, again, target, acceptance, 0)
    const group = this.find(topic, target)
    const fallback = this.#shared.choosePlanned(group, again, to) ?? this.#unknownBut(this.#shared.self)
    const asked = again.qos > 0 ? this.#shared.askNext(this.#remote.unknownNodes, fallback) : undefined
    const chosen = asked ?? fallback
    if (chosen === undefined) return this.#discardShared(publication, target)
    this.#shared.stats.redispatched++
    this.#local.journal.atomically(() => {
      if (again.qos === 2 && again.id !== undefined)
        this.#local.dispatches.note(again.id, target, chosen, true, id)
      this.#give(chosen, again, group, target, acceptance, 0)
    })
  }

  /** Returns the shared subscriptions that match the topic. One with local and remote members is listed twice. */
  matching(topic: string): readonly SharedTarget[] {
    return [...this.#local.groups(topic), ...(this.#remote.matchShared(topic) ?? [])]
  }

  find(topic: string, target: SharedTarget): MatchedGroup {
    return {
      local: findGroup(this.#local.groups(topic), target),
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
    this.#local.discards.report(groupDiscard(target, 'group-empty', publication))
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
        acceptance.sendAfter = Math.max(acceptance.sendAfter ?? 0, this.#local.journal.appended)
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
        ? this.#local.deliverToMember(publication, local)
        : this.#local.deliverToGroup(publication, target, undefined)
    const isStored = storeSequence !== undefined && storeSequence > 0
    if (isStored) acceptance?.requireCommitted(storeSequence)
    // A delivery that wrote nothing to the journal does not survive a restart, so its dispatch record need not be persisted.
    if (storeSequence !== undefined) this.#noteGiven(publication, target, nodeId, mayBeResent && isStored)
  }

  /** Records which node got a QoS 2 shared-subscription message, except a will. `isKept` persists that, for resends after a restart. */
  #noteGiven({ id, qos }: Publication, target: SharedTarget, nodeId: NodeId, isKept: boolean): void {
    if (qos === 2 && id !== undefined && !isWillId(id))
      this.#local.dispatches.note(id, target, nodeId, isKept)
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
    const storeSequence = this.#local.deliverToGroup(publication, target, undefined)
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

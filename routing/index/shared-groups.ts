/**
 * Chooses, for each shared subscription that a topic matches, the one node whose member receives the message (PROTOCOL
 * 12). That node picks the member, with its own configured strategy.
 *
 * Members that can receive the message now come first, then connected members with queue space, then sessions that can
 * store it. Nodes are weighted by their announced member counts. Remote member counts may be stale, so a node refuses a
 * QoS ≥ 1 message that no eligible member can take, and is then skipped for a while. Offline nodes are the last resort.
 * Under `sticky` and `hash-topic`, a message first goes to the home node of its key, however busy that node is.
 * Invariant: `choose` returns only a node that has a member as far as is known here, and never the excluded remote node.
 */
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Acceptance, RemoteGroup, SharedGroup, SharedTarget } from '../../core/ports/routing.ts'
import { FIRST_WILL_NUMBER, isWillId, type Publication } from '../../core/publication.ts'
import { announcedMembers, eligibility, type Eligibility } from '../../core/shared-members.ts'
import { Refusals } from './refusals.ts'
import { fallbackNode, type SharedStrategy, type SharedTickets } from './shared-tickets.ts'

/**
 * Called when `nodeId` refused or did not acknowledge a shared-subscription publication or a queue offer (`QueueOffers`). `attempt` is the
 * number of dispatch attempts so far. `wasRefused` is true if no member or queue could take the publication, and false if the node is
 * offline or unreachable.
 */
export type UndeliveredListener = (
  nodeId: NodeId,
  publication: Publication,
  target: SharedTarget,
  acceptance: Acceptance | undefined,
  attempt: number,
  wasRefused: boolean,
) => void

/** A shared subscription that matches a topic. On a redispatch both fields may be undefined, if no member is known any more. */
export interface MatchedGroup {
  readonly local: SharedGroup | undefined
  readonly remote: RemoteGroup | undefined
}

export interface CandidateNode {
  readonly nodeId: NodeId
  /** Number of connected members or, if none is connected, of all members. */
  readonly members: number
  readonly isConnected: boolean
  readonly isLive: boolean
}

/** The node that `SharedGroups.choose` would pick for a shared subscription, and the candidates. */
export interface Prediction {
  /** Every node with members, including offline nodes, which are the last resort. */
  readonly members: readonly CandidateNode[]
  readonly strategy: SharedStrategy
  readonly node: NodeId | undefined
}

export interface SharedGroupsComponents {
  readonly tickets: SharedTickets
  readonly random: Random
  readonly clock: Pick<Clock, 'now'>
  /** True if the node is a cluster member. */
  readonly isLive: (nodeId: NodeId) => boolean
  /** True if the node's link is up and it is not lagging. */
  readonly isResponsive: (nodeId: NodeId) => boolean
  /** True if the node's link is up. */
  readonly isLinked: (nodeId: NodeId) => boolean
}

/** The number of messages whose refusals are remembered. */
const REFUSED_MESSAGES_MAX = 16_384

interface GroupState {
  readonly number: number
  /** Round-robin counter. */
  turn: number | undefined
  /**
   * Recent refusals of any message. They do not count for the last resorts: a node that refuses one topic can be the only one for the next.
   */
  refusals: Refusals | undefined
  /** Cached forwarding targets, indexed by `Eligibility`. */
  readonly targets: SharedTarget[]
}

export class SharedGroups {
  readonly stats = {
    /** Messages dispatched to local members. */
    local: 0,
    /** Messages forwarded to another node's members. */
    forwarded: 0,
    /** Messages dispatched again because the chosen node refused them, was offline or unreachable, or the member left the group. */
    redispatched: 0,
    /** Messages dropped because no member that may read them was left, or the limit on dispatch attempts was reached. */
    nobody: 0,
  }
  /** This node's id; it is a candidate like any other. */
  readonly self: NodeId
  readonly tickets: SharedTickets
  /** The `Eligibility` that a member must have to take the message, as set by the latest choice. */
  among: Eligibility = eligibility.any
  readonly #components: SharedGroupsComponents
  /** Dispatch state per shared subscription, keyed by the remote group object or, if there is none, the local one. */
  readonly #states = new WeakMap<object, GroupState>()
  #stateCount = 0
  /** The refusals of single messages, by group and id. Without them, slow nodes could refuse a message in turn until it is dropped. */
  readonly #messageRefusals = new Map<string, Refusals>()
  /** Those of the message for which `chooseAfterRefusal` is running. */
  #currentRefusals: Refusals | undefined
  /** Scratch space for the candidate nodes of the current choice. `#weights` has their member counts at the same indexes. */
  readonly #candidates: NodeId[] = []
  readonly #weights: number[] = []

  constructor(self: NodeId, components: SharedGroupsComponents) {
    this.self = self
    this.tickets = components.tickets
    this.#components = components
  }

  /**
   * Returns the node for this message and sets `among`, or returns undefined if there is no candidate node. The remote node
   * `except` is never chosen. With `isLast`, any member is acceptable, whatever its `Eligibility`.
   */
  choose(group: MatchedGroup, publication: Publication, except?: NodeId, isLast = false): NodeId | undefined {
    const home = isLast ? undefined : this.#usableHome(group, publication)
    return home !== undefined && home !== except ? home : this.#chooseBest(group, publication, except, isLast)
  }

  /** Like `choose`, but returns the node of a `MoveDecision` if it is still a candidate. */
  choosePlanned(
    group: MatchedGroup,
    publication: Publication,
    planned: NodeId | undefined,
  ): NodeId | undefined {
    if (planned !== undefined && this.#offerTo(planned, group, publication)) return planned
    return this.choose(group, publication)
  }

  /** Sets `among` to the connected members. Returns false if the node is known to have none for the message. */
  #offerTo(nodeId: NodeId, group: MatchedGroup, publication: Publication): boolean {
    this.among = eligibility.connected
    if (nodeId !== this.self) return this.#isActive(group, nodeId)
    return group.local?.peek(undefined, this.among, publication) !== undefined
  }

  /** Returns the node to which a key belongs. It depends only on the numbers of connected members, so that all nodes agree. */
  homeOf(group: MatchedGroup, ticket: number): NodeId | undefined {
    const total = this.#gatherConnected(group)
    return total === 0 ? undefined : this.#pick(placeOf(ticket, total))
  }

  /** Returns the nodes, possibly including this one, that are linked and have a connected member that is not stalled. */
  activeNodes(group: MatchedGroup): NodeId[] {
    this.#gatherConnected(group)
    return this.#candidates.filter(nodeId => this.#isActive(group, nodeId))
  }

  #isActive({ local, remote }: MatchedGroup, nodeId: NodeId): boolean {
    if (nodeId === this.self) return local?.isStalled === false
    return (
      remote?.members.has(nodeId) === true &&
      remote.offline?.has(nodeId) !== true &&
      this.#components.isLinked(nodeId)
    )
  }

  /** Earlier refusals are ignored, because they may concern other keys. */
  #usableHome(group: MatchedGroup, publication: Publication): NodeId | undefined {
    const key = this.#keyOf(publication)
    const home = key === undefined ? undefined : this.homeOf(group, key)
    return home !== undefined && this.#offerTo(home, group, publication) ? home : undefined
  }

  /** Returns the ticket under a keyed strategy. */
  #keyOf(publication: Publication): number | undefined {
    return this.tickets.isKeyed ? this.tickets.predict(publication) : undefined
  }

  #chooseBest(
    group: MatchedGroup,
    publication: Publication,
    except: NodeId | undefined,
    isLast: boolean,
  ): NodeId | undefined {
    const total = this.#gatherBest(group, publication, except, isLast)
    if (total === 0) return undefined
    if (this.#prefersSelf()) return this.self
    const key = this.#keyOf(publication)
    if (key === undefined) return this.#pick(this.#place(group, publication, total))
    const candidates = [...this.#candidates]
    const home = this.homeOf(group, key)
    return home !== undefined && candidates.includes(home) ? home : fallbackNode(key, candidates)
  }

  /**
   * If `choose` found no available connected member, returns the next responsive node after `tried` in `unknown` (nodes with unknown
   * interest) and sets `among`. `fallback` gets the message otherwise, so it is not asked if it is the only such node. A search that has
   * begun continues whatever `choose` found, because an expired refusal makes a full member look available.
   */
  askNext(unknown: readonly NodeId[], fallback: NodeId | undefined, tried?: NodeId): NodeId | undefined {
    if (unknown.length === 0) return undefined
    const responsive = unknown.filter(nodeId => this.#components.isResponsive(nodeId))
    if (responsive.every(nodeId => nodeId === fallback)) return undefined
    const next = tried === undefined ? 0 : responsive.indexOf(tried) + 1
    if (next === 0 && this.among <= eligibility.connected) return undefined
    const asked = responsive[next]
    if (asked !== undefined) this.among = eligibility.connected
    return asked
  }

  /**
   * Predicts `choose` without advancing the round-robin counter. `node` is undefined if there is no candidate node, or if the
   * result depends on a random draw: a group's first round-robin choice, or the `random` strategy.
   */
  predict(group: MatchedGroup, publication: Publication): Prediction {
    const { local, remote } = group
    const members: CandidateNode[] = []
    if (local !== undefined && local.size > 0) {
      const isConnected = local.connected > 0
      members.push({ nodeId: this.self, members: local.connected || local.size, isConnected, isLive: true })
    }
    for (const [nodeId, count] of remote?.members ?? []) {
      const offline = remote?.offline?.get(nodeId)
      const connected = connectedOf(count, offline)
      const isLive = this.#components.isLive(nodeId)
      members.push({ nodeId, members: connected || (offline ?? 0), isConnected: connected > 0, isLive })
    }
    const { strategy, isKeyed } = this.tickets
    if (isKeyed) return { members, strategy, node: this.choose(group, publication) }
    const total = this.#gatherBest(group, publication, undefined, false)
    if (total > 0 && this.#prefersSelf()) return { members, strategy, node: this.self }
    const place = total === 0 ? undefined : this.#predictPlace(group, total)
    return { members, strategy, node: place === undefined ? this.#onlyCandidate() : this.#pick(place) }
  }

  /** Like `choose`, after the node `tried` had no member of eligibility `among`. That node may be retried with a less strict level. */
  chooseAfterRefusal(
    group: MatchedGroup,
    publication: Publication,
    tried: NodeId,
    among: Eligibility,
    isLast = false,
  ): NodeId | undefined {
    const except = among === eligibility.any ? tried : undefined
    this.#currentRefusals = this.#refused(group, publication, tried, among)
    let chosen = this.#chooseBest(group, publication, except, isLast)
    if (chosen === undefined) {
      // A member may have moved to a node since that node refused.
      this.#currentRefusals.removeLapsed(this.#components.clock.now())
      chosen = this.#chooseBest(group, publication, except, isLast)
    }
    this.#currentRefusals = undefined
    return chosen
  }

  /**
   * Returns the forwarding target for the latest choice. At QoS ≥ 1 it carries `among`, unless that is `any`. A group's only node must not
   * refuse for lack of space: the message would return to it, behind later ones. It may refuse if `askNext` has another node in `unknown`.
   */
  targetOf(
    group: MatchedGroup,
    target: SharedTarget,
    { qos }: Publication,
    nodeId: NodeId,
    unknown: readonly NodeId[],
  ): SharedTarget {
    const { local, remote } = group
    const { isResponsive } = this.#components
    const isOnlyNode = local === undefined && remote?.members.size === 1 && remote.members.has(nodeId)
    const mayAsk = unknown.length > 0 && this.among === eligibility.connected
    const mustAccept = isOnlyNode && !(mayAsk && unknown.some(id => id !== nodeId && isResponsive(id)))
    const among = mustAccept && this.among < eligibility.suitable ? eligibility.suitable : this.among
    const { group: name, filter } = target
    if (qos === 0 || among === eligibility.any)
      return target.among === undefined ? target : { group: name, filter }
    return (this.#stateOf(group).targets[among] ??= { group: name, filter, among })
  }

  #prefersSelf(): boolean {
    return this.tickets.strategy === 'local-first' && this.#candidates.includes(this.self)
  }

  /** Returns the candidate that has the member at index `place`, counting through all candidates' members. */
  #pick(place: number): NodeId | undefined {
    let left = place
    for (let i = 0; i < this.#weights.length; i++) {
      left -= this.#weights[i] as number
      if (left < 0) return this.#candidates[i]
    }
    throw new Error('the member index exceeds the number of members')
  }

  #onlyCandidate(): NodeId | undefined {
    return this.#candidates.length === 1 ? this.#candidates[0] : undefined
  }

  /**
   * Gathers the candidate nodes, trying the `Eligibility` levels from the strictest (only `any` with `isLast`) and then offline nodes.
   * Returns their total member count.
   */
  #gatherBest(
    group: MatchedGroup,
    publication: Publication,
    except: NodeId | undefined,
    isLast: boolean,
  ): number {
    let total = 0
    if (!isLast) {
      total =
        this.#gatherReady(group, publication, except) ||
        this.#gather(group, publication, except, eligibility.connected) ||
        this.#gather(group, publication, except, eligibility.keeping, true)
      // QoS 0 messages are not stored for offline members.
      if (total === 0 && publication.qos > 0)
        total = this.#gather(group, publication, except, eligibility.keeping)
      if (total === 0 && this.#prefersOutbox(group, publication))
        total = this.#gatherUnless(this.#components.isResponsive, group.remote, except)
      if (total === 0 && publication.qos > 0)
        total = this.#gather(group, publication, except, eligibility.suitable)
    }
    return (
      total ||
      this.#gather(group, publication, except, eligibility.any) ||
      this.#gatherUnless(this.#components.isLive, group.remote, except)
    )
  }

  /**
   * True if the message should wait for an unresponsive node rather than go to a full member, which may lose it. A full member that is
   * working pauses the publisher of a new message instead.
   */
  #prefersOutbox(group: MatchedGroup, { isBacklog, qos }: Publication): boolean {
    return isBacklog === true || (qos > 0 && this.#gatherConnected(group) === 0)
  }

  /** Gathers nodes that may have ready members. If only one node has connected members, messages queue there to preserve their order. */
  #gatherReady(group: MatchedGroup, publication: Publication, except: NodeId | undefined): number {
    if (this.tickets.isKeyed) return 0
    const total = this.#gather(group, publication, except, eligibility.ready)
    if (this.#candidates.length !== 1 || group.remote === undefined) return total
    const all = this.#gather(group, publication, except, eligibility.connected)
    return this.#candidates.length === 1 ? all : this.#gather(group, publication, except, eligibility.ready)
  }

  /**
   * Gathers candidates, sorted so that all nodes agree on the order. Returns their total member count. `isStalledOnly` omits offline
   * members.
   */
  #gather(
    { local, remote }: MatchedGroup,
    publication: Publication,
    except: NodeId | undefined,
    among: Eligibility,
    isStalledOnly = false,
  ): number {
    const isConnected = isStalledOnly || among <= eligibility.connected
    this.among = among
    this.#candidates.length = this.#weights.length = 0
    let total = 0
    if (local !== undefined && local.peek(undefined, among, publication) !== undefined)
      total += this.#insert(this.self, announcedMembers(isConnected ? local.connected : local.size))
    if (remote === undefined) return total
    const { isLive, isResponsive, clock } = this.#components
    const recent = among <= eligibility.keeping ? this.#states.get(remote)?.refusals : undefined
    recent?.removeLapsed(clock.now())
    for (const [nodeId, members] of remote.members) {
      const offline = remote.offline?.get(nodeId)
      if (nodeId === except || (among <= eligibility.connected && offline !== undefined)) continue
      if (isStalledOnly && offline === undefined) continue
      if (!(among >= eligibility.suitable ? isLive(nodeId) : isResponsive(nodeId))) continue
      const isOffline = offline !== undefined
      if (recent?.has(nodeId, among, isOffline) || this.#currentRefusals?.has(nodeId, among, isOffline))
        continue
      total += this.#insert(nodeId, isConnected ? connectedOf(members, offline) : (offline ?? members))
    }
    return total
  }

  /** Gathers the live nodes that have connected members, stalled or not. */
  #gatherConnected({ local, remote }: MatchedGroup): number {
    this.#candidates.length = this.#weights.length = 0
    let total = this.#insert(this.self, announcedMembers(local?.connected ?? 0))
    if (remote === undefined) return total
    for (const [nodeId, members] of remote.members)
      if (this.#components.isLive(nodeId))
        total += this.#insert(nodeId, connectedOf(members, remote.offline?.get(nodeId)))
    return total
  }

  #gatherUnless(
    isLeftOut: (nodeId: NodeId) => boolean,
    remote: RemoteGroup | undefined,
    except: NodeId | undefined,
  ): number {
    let total = 0
    for (const [nodeId, members] of remote?.members ?? []) {
      if (nodeId !== except && !isLeftOut(nodeId))
        total += this.#insert(nodeId, remote?.offline?.get(nodeId) ?? members)
    }
    return total
  }

  #insert(candidate: NodeId, weight: number): number {
    if (weight === 0) return 0
    let at = this.#candidates.length
    while (at > 0 && (this.#candidates[at - 1] as NodeId) > candidate) {
      this.#candidates[at] = this.#candidates[at - 1] as NodeId
      this.#weights[at] = this.#weights[at - 1] as number
      at--
    }
    this.#candidates[at] = candidate
    this.#weights[at] = weight
    return weight
  }

  /** Notes a refusal. Returns all refusals of this message. */
  #refused(group: MatchedGroup, { id }: Publication, nodeId: NodeId, among: Eligibility): Refusals {
    const state = this.#stateOf(group)
    const key = `${state.number}/${id?.incarnation}/${id?.number}`
    const ofMessage = this.#messageRefusals.getOrInsertComputed(key, () => new Refusals())
    evictOldest(this.#messageRefusals, REFUSED_MESSAGES_MAX)
    if (group.remote === undefined) return ofMessage
    const isOffline = group.remote.offline?.has(nodeId) === true
    // A refusal after `askNext` must not renew an earlier refusal for lack of space.
    if (isOffline && among <= eligibility.connected) return ofMessage
    const refusal = { among, isOffline, atMs: this.#components.clock.now() }
    ofMessage.add(nodeId, refusal)
    state.refusals ??= new Refusals()
    state.refusals.add(nodeId, refusal)
    return ofMessage
  }

  /** Returns a member index below `total`, according to the strategy. */
  #place(group: MatchedGroup, publication: Publication, total: number): number {
    const { id } = publication
    // Two nodes may publish the same will, and both must choose the same node, which drops the duplicate.
    if (isWillId(id)) return (id.number - FIRST_WILL_NUMBER) % total
    const ticket = this.tickets.draw(publication)
    return ticket === undefined ? this.#takeTurn(group) % total : placeOf(ticket, total)
  }

  /** Returns undefined if the index depends on a random draw. */
  #predictPlace(group: MatchedGroup, total: number): number | undefined {
    if (this.tickets.strategy === 'random') return undefined
    const { turn } = this.#stateOf(group)
    return turn === undefined ? undefined : turn % total
  }

  #takeTurn(group: MatchedGroup): number {
    const state = this.#stateOf(group)
    // Start at random, so that ingress nodes do not all begin with the same node.
    const turn = state.turn ?? this.#components.random.uint32()
    state.turn = turn + 1
    return turn
  }

  #stateOf({ local, remote }: MatchedGroup): GroupState {
    // The last known member may leave while nodes with unknown interest are being asked. Such a group keeps no state.
    const key = remote ?? local ?? {}
    let state = this.#states.get(key)
    if (state === undefined) {
      state = { number: ++this.#stateCount, turn: undefined, refusals: undefined, targets: [] }
      this.#states.set(key, state)
    }
    return state
  }
}

/** Returns a remote node's connected members, including stalled ones, from its entries in a `RemoteGroup`. */
function connectedOf(members: number, offline: number | undefined): number {
  return offline === undefined ? members : members - 1
}

/** Scales a ticket in [0, 2^32) to `total`. When `total` changes by one, this usually moves fewer tickets between nodes than modulo. */
function placeOf(ticket: number, total: number): number {
  return Math.floor((ticket / 2 ** 32) * total)
}

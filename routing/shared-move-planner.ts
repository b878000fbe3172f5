/**
 * Decides where the shared-subscription messages that wait in a member's session should move (PROTOCOL 12.6).
 *
 * Invariant: a message is assigned only to a node that has demand for it, so nothing moves while all members are busy.
 */
import type { NodeId } from '../core/ids.ts'
import type {
  GroupMessages,
  LocalDelivery,
  MoveDecision,
  MovePlanner,
  SharedTarget,
} from '../core/ports/routing.ts'
import { packetBytesOf, type Publication } from '../core/publication.ts'
import type { BacklogEntry } from '../core/shared-members.ts'
import { localDemand, type DemandQueries } from './forward/demand-queries.ts'
import type { MatchedGroup, SharedGroups } from './index/shared-groups.ts'
import { fallbackNode } from './index/shared-tickets.ts'
import type { LocalRouter } from './local-router.ts'
import type { Demand, DemandQuery, Verdict } from './wire/demand-codec.ts'

interface PlannerComponents {
  readonly local: LocalRouter
  readonly shared: SharedGroups
  readonly remote: { readonly unknownNodes: readonly NodeId[] }
  readonly queries: DemandQueries | undefined
  readonly match: (topic: string, target: SharedTarget) => MatchedGroup
}

interface NodeDemand extends Demand {
  readonly nodeId: NodeId
}

export class SharedMovePlanner implements MovePlanner {
  readonly #components: PlannerComponents

  constructor(components: PlannerComponents) {
    this.#components = components
  }

  get isKeyed(): boolean {
    return this.#components.shared.tickets.isKeyed
  }

  async plan(
    source: LocalDelivery,
    target: SharedTarget,
    publications: readonly Publication[],
    skippedKeys?: Set<number>,
  ): Promise<readonly MoveDecision[]> {
    const { shared, match } = this.#components
    const messages = publications.map(each => this.#entryOf(each))
    const query = { ...target, messages }
    const group = match(messages[0]!.topic, target)
    const active = shared.activeNodes(group)
    if (active.length === 0) return messages.map(() => 'wait')
    if (this.isKeyed) return this.#planByKey(source, group, query, active, skippedKeys)
    const demands = await this.#ask(active, query)
    return messages.map((_, index) => takeCredit(demands, index))
  }

  membership(source: LocalDelivery, target: SharedTarget, topic: string): string | undefined {
    const { shared, match } = this.#components
    const group = match(topic, target)
    const active = shared.activeNodes(group)
    if (active.length === 0) return undefined
    if (!this.isKeyed) return ''
    const counts = active.map(nodeId =>
      nodeId === shared.self ? group.local?.connected : group.remote?.members.get(nodeId),
    )
    return [source.isStalled, active, counts].join()
  }

  async hasSpace(target: SharedTarget, publications: readonly Publication[]): Promise<boolean> {
    const { shared, match } = this.#components
    const messages = publications.map(each => this.#entryOf(each))
    const { remote } = match(messages[0]!.topic, target)
    const nodeIds = [shared.self, ...(remote?.members.keys() ?? [])]
    const demands = await this.#ask(nodeIds, { ...target, messages, isForOrphans: true })
    return messages.every((_, index) => {
      const verdicts = demands.map(demand => verdictAt(demand, index))
      return verdicts.includes('yes') || !verdicts.includes('later')
    })
  }

  abandon(groups: readonly GroupMessages[]): boolean {
    const { shared, match, remote } = this.#components
    const hasMembers = groups
      .map(({ topic, target }) => match(topic, target))
      .some(group => (group.local?.size ?? 0) + (group.remote?.members.size ?? 0) > 0)
    if (hasMembers || remote.unknownNodes.length > 0) return false
    for (const { count } of groups) shared.stats.nobody += count
    return true
  }

  #entryOf(publication: Publication): BacklogEntry {
    const ticket = this.#components.shared.tickets.predict(publication) ?? 0
    return { ticket, topic: publication.topic, packetBytes: packetBytesOf(publication) }
  }

  /** Moves each message to the member that would get it if it were published now. */
  async #planByKey(
    source: LocalDelivery,
    group: MatchedGroup,
    query: DemandQuery,
    active: readonly NodeId[],
    skippedKeys: Set<number> | undefined,
  ): Promise<MoveDecision[]> {
    const { shared } = this.#components
    const keys = query.messages.map(message => ({
      ticket: message.ticket,
      home: shared.homeOf(group, message.ticket),
      isSourceLocalOwner: group.local?.ownerOf(message) === source,
    }))
    const demands = await this.#ask(
      keys.every(key => key.home === shared.self && key.isSourceLocalOwner) ? [shared.self] : active,
      query,
    )
    const blockedKeys = skippedKeys ?? new Set()
    return keys.map(({ ticket, home, isSourceLocalOwner }, index) => {
      const candidates = demands
        .filter(demand => verdictAt(demand, index) !== 'no')
        .map(({ nodeId }) => nodeId)
      const nodeId = home !== undefined && candidates.includes(home) ? home : fallbackNode(ticket, candidates)
      const demand = demands.find(each => each.nodeId === nodeId)
      if (demand === undefined || (nodeId === shared.self && isSourceLocalOwner)) return 'stay'
      // The key's later messages are blocked too, so that none overtakes this one.
      if (verdictAt(demand, index) === 'later') blockedKeys.add(ticket)
      if (!blockedKeys.has(ticket)) return demand
      return skippedKeys === undefined ? 'wait' : 'stay'
    })
  }

  /** The local demand is read last, so that it is current. */
  async #ask(nodeIds: readonly NodeId[], query: DemandQuery): Promise<NodeDemand[]> {
    const { local, shared, queries } = this.#components
    const demands: NodeDemand[] = await Promise.all(
      nodeIds
        .filter(nodeId => nodeId !== shared.self)
        .map(async nodeId => ({ nodeId, credit: 0, verdicts: [], ...(await queries?.ask(nodeId, query)) })),
    )
    if (nodeIds.includes(shared.self)) demands.unshift({ nodeId: shared.self, ...localDemand(local, query) })
    return demands
  }
}

/** A node that did not respond counts as busy. */
function verdictAt({ verdicts }: Demand, index: number): Verdict {
  return verdicts[index] ?? 'later'
}

/** Assigns a message to the node with the most credit left. The message is skipped if there are idle members, and none may take it. */
function takeCredit(demands: readonly NodeDemand[], index: number): MoveDecision {
  const [best] = demands
    .filter(demand => verdictAt(demand, index) === 'yes')
    .sort((a, b) => b.credit - a.credit)
  if (best === undefined) return demands.some(demand => verdictAt(demand, index) === 'no') ? 'stay' : 'wait'
  if (best.credit === 0) return 'wait'
  best.credit--
  return best
}

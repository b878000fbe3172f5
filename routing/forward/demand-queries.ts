/** Asks other nodes which waiting messages of a shared subscription their members could take, and responds to them (PROTOCOL 12.6). */
import type { NodeId } from '../../core/ids.ts'
import type { LocalDelivery } from '../../core/ports/routing.ts'
import { mayTakeOver } from '../index/group-members.ts'
import type { LocalRouter } from '../local-router.ts'
import {
  decodeDemand,
  decodeDemandQuery,
  encodeDemand,
  encodeDemandQuery,
  type Demand,
  type DemandQuery,
  type Verdict,
} from '../wire/demand-codec.ts'
import { frameKind } from '../wire/forward-frames.ts'
import { findGroup } from '../index/find-group.ts'
import type { ForwarderComponents } from './forward-context.ts'

const RESPONSE_TIMEOUT_MS = 1000
/** How long a node is not asked after a timeout, so that it does not delay every move to the others. A late response ends the pause. */
const PAUSE_MS = 5000

export class DemandQueries {
  readonly #components: ForwarderComponents
  readonly #pending = new Map<number, (demand: Demand | undefined) => void>()
  readonly #pausedUntilMs = new Map<NodeId, number>()
  #lastId = 0

  constructor(components: ForwarderComponents) {
    this.#components = components
  }

  /** Resolves with undefined if the node does not respond. A node that cannot report its space reports its demand, which is less. */
  async ask(nodeId: NodeId, query: DemandQuery): Promise<Demand | undefined> {
    const { transport, clock } = this.#components
    for (const [paused, untilMs] of this.#pausedUntilMs)
      if (clock.now() >= untilMs) this.#pausedUntilMs.delete(paused)
    if (this.#pausedUntilMs.has(nodeId)) return undefined
    const id = ++this.#lastId
    const isForOrphans = query.isForOrphans === true && transport.capabilities.supports(nodeId, 'orphanSpace')
    if (!transport.send(nodeId, 'forward', encodeDemandQuery(id, { ...query, isForOrphans })))
      return undefined
    const { promise, resolve } = Promise.withResolvers<Demand | undefined>()
    const timer = clock.schedule(RESPONSE_TIMEOUT_MS, () => resolve(undefined))
    this.#pending.set(id, resolve)
    const demand = await promise
    this.#pending.delete(id)
    timer.cancel()
    if (demand === undefined) this.#pausedUntilMs.set(nodeId, clock.now() + PAUSE_MS)
    return demand
  }

  /** Handles ASK_DEMAND, ASK_SPACE or DEMAND. Returns false if the frame is malformed. */
  take(nodeId: NodeId, frame: Uint8Array): boolean {
    const { transport, local } = this.#components
    if (frame[0] !== frameKind.demand) {
      const query = decodeDemandQuery(frame)
      if (query !== undefined)
        transport.send(nodeId, 'forward', encodeDemand(query.id, localDemand(local, query)))
      return query !== undefined
    }
    const demand = decodeDemand(frame)
    if (demand === undefined) return false
    this.#pausedUntilMs.delete(nodeId)
    this.#pending.get(demand.id)?.(demand)
    return true
  }
}

/**
 * Returns the demand of this node's members: the free windows of the idle ones or, under a keyed strategy, the space of each key's owner.
 */
export function localDemand(local: LocalRouter, query: DemandQuery): Demand {
  const { messages } = query
  const group = messages[0] && findGroup(local.groups(messages[0].topic), query)
  if (query.isForOrphans === true) {
    const spaces = messages.map(message => group?.hasSpaceFor(message))
    const verdicts = spaces.map(hasSpace => (hasSpace === undefined ? 'no' : hasSpace ? 'yes' : 'later'))
    return { credit: messages.length, verdicts }
  }
  if (local.tickets.isKeyed) {
    const owners = messages.map(message => group?.ownerOf(message))
    return { credit: messages.length, verdicts: verdictsOf(owners) }
  }
  const ready =
    group?.readyMembers().filter(({ qos, subscriber }) => qos > 0 && subscriber.demand !== 0) ?? []
  if (ready.length === 0) return { credit: 0, verdicts: messages.map(() => 'later') }
  const recipients = ready.filter(member => messages.some(message => mayTakeOver(member, message)))
  return {
    credit: recipients.reduce((sum, { subscriber }) => sum + (subscriber.demand ?? 1), 0),
    verdicts: messages.map(message =>
      recipients.some(member => mayTakeOver(member, message)) ? 'yes' : 'no',
    ),
  }
}

/** Returns the verdict on each message, given the member that owns its key. */
function verdictsOf(owners: readonly (LocalDelivery | undefined)[]): Verdict[] {
  const counts = new Map<LocalDelivery, number>()
  return owners.map(owner => {
    if (owner === undefined) return 'no'
    const count = (counts.get(owner) ?? 0) + 1
    counts.set(owner, count)
    return owner.canStoreBacklog === true || count <= (owner.demand ?? 1) ? 'yes' : 'later'
  })
}

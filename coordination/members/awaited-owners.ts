/**
 * Tracks the nodes that may own sessions without a record, because the coordination store was emptied or restored and
 * they have not reclaimed them yet.
 *
 * The class remembers each other node's highest `claimedEpoch`: the last epoch in which that node claimed all its sessions. Invariant:
 * a node stays tracked until it is retired (it left with no state, completely failed over, or was forgotten by an operator).
 */
import type { NodeId } from '../../core/ids.ts'
import type { OwnerClaims } from '../../core/ports/storage/epoch-memory.ts'
import type { MemberDescription } from '../../core/ports/membership.ts'

type Claimant = Pick<MemberDescription, 'claimedEpoch'> & { readonly nodeId: NodeId }

export class AwaitedOwners {
  readonly #self: NodeId
  readonly #claimed = new Map<NodeId, number>()
  /** Nodes whose entry comes from `addAbsent`. Their first member record replaces it. */
  readonly #assumed = new Set<NodeId>()

  constructor(self: NodeId) {
    this.#self = self
  }

  /** Restores the state persisted by an earlier incarnation of this node. */
  restore(claims: OwnerClaims): void {
    for (const [nodeId, epoch] of claims) this.#raise(nodeId, epoch)
  }

  /** Tracks a node that is down and that this node has never seen as a member. It is awaited in the epochs after `epoch`. */
  addAbsent(nodeId: NodeId, epoch: number): void {
    if (this.#raise(nodeId, epoch)) this.#assumed.add(nodeId)
  }

  /** Returns the state to persist. */
  claims(): OwnerClaims {
    return [...this.#claimed]
  }

  /** Returns the nodes that have not yet reclaimed their sessions in `epoch`. */
  in(epoch: number): readonly NodeId[] {
    return [...this.#claimed].filter(([, claimed]) => claimed < epoch).map(([nodeId]) => nodeId)
  }

  /** Records the members' claimed epochs and forgets retired nodes that are not members. Returns true if the state must be persisted. */
  observe(members: readonly Claimant[], isRetired: (nodeId: NodeId) => boolean): boolean {
    let isNews = false
    const live = new Set(members.map(({ nodeId }) => nodeId))
    for (const nodeId of this.#claimed.keys()) {
      if (live.has(nodeId) || !isRetired(nodeId)) continue
      this.#claimed.delete(nodeId)
      this.#assumed.delete(nodeId)
      isNews = true
    }
    for (const { nodeId, claimedEpoch } of members) {
      if (this.#assumed.delete(nodeId)) this.#claimed.delete(nodeId)
      if (claimedEpoch !== undefined && this.#raise(nodeId, claimedEpoch)) isNews = true
    }
    return isNews
  }

  #raise(nodeId: NodeId, epoch: number): boolean {
    if (nodeId === this.#self || epoch <= (this.#claimed.get(nodeId) ?? -1)) return false
    this.#claimed.set(nodeId, epoch)
    return true
  }
}

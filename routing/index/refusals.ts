import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import { eligibility, type Eligibility } from '../../core/shared-members.ts'

interface Refusal {
  /** The least strict level for which the node had no member. */
  readonly among: Eligibility
  /** True if the node had no working member. The refusal no longer counts when that changes. */
  readonly isOffline: boolean
  readonly atMs: number
}

/** The nodes that have refused messages of a shared subscription. */
export class Refusals {
  readonly #byNode = new Map<NodeId, Refusal>()

  add(nodeId: NodeId, refusal: Refusal): void {
    const before = this.#byNode.get(nodeId)?.among ?? eligibility.ready
    this.#byNode.set(nodeId, before > refusal.among ? { ...refusal, among: before } : refusal)
  }

  /** True if the node has refused at this level, or at a less strict one. */
  has(nodeId: NodeId, among: Eligibility, isOffline: boolean): boolean {
    const refusal = this.#byNode.get(nodeId)
    if (refusal?.isOffline === isOffline) return among <= refusal.among
    this.#byNode.delete(nodeId)
    return false
  }

  /** Forgets the refusals that are older than `limits.sharedRefusalMs`. */
  removeLapsed(nowMs: number): void {
    for (const [nodeId, { atMs }] of this.#byNode)
      if (atMs + limits.sharedRefusalMs <= nowMs) this.#byNode.delete(nodeId)
  }
}

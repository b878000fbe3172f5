/**
 * Wraps the remote index so that it retains the last known interest of offline nodes for which messages are spooled
 * (PROTOCOL 7).
 *
 * An offline node with unknown interest matches every topic, like a live one. Invariant: every node listed in the
 * latest `keep` call is in the index, because `clear` ignores those nodes.
 */
import type { NodeId } from '../../core/ids.ts'
import type { RemoteNodeInterest } from '../../core/ports/remote-node-interest.ts'
import type { RemoteIndex } from '../../core/ports/routing.ts'

export class KeptInterest implements Pick<RemoteIndex, 'node' | 'clear'> {
  readonly #index: RemoteIndex
  #kept: ReadonlySet<NodeId> = new Set()

  constructor(index: RemoteIndex) {
    this.#index = index
  }

  /**
   * Sets the offline nodes to keep. Call it before notifying the interest exchange of a membership change. Previously
   * kept nodes that are now neither offline nor members are cleared.
   */
  keep(away: readonly NodeId[], isMember: (nodeId: NodeId) => boolean): void {
    const before = this.#kept
    this.#kept = new Set(away)
    for (const nodeId of away) this.#index.node(nodeId)
    for (const nodeId of before) {
      if (!this.#kept.has(nodeId) && !isMember(nodeId)) this.#index.clear(nodeId)
    }
  }

  node(nodeId: NodeId): RemoteNodeInterest {
    return this.#index.node(nodeId)
  }

  clear(nodeId: NodeId): void {
    if (!this.#kept.has(nodeId)) this.#index.clear(nodeId)
  }
}

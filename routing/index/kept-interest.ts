/**
 * Wraps the remote index so that it retains the last known interest of offline nodes for which messages are spooled
 * (PROTOCOL 7).
 *
 * An offline node with unknown interest matches every topic, like a live one. Invariant: every node listed in the
 * latest `keep` call is in the index, because `clear` ignores those nodes.
 */
import type { NodeId } from '../../core/ids.ts'
import type { RemoteGroup, RemoteIndex, RemoteNodeInterest } from '../../core/ports/routing.ts'

export class KeptInterest implements RemoteIndex {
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

  match(topic: string): readonly NodeId[] {
    return this.#index.match(topic)
  }

  get unknownNodes(): readonly string[] {
    return this.#index.unknownNodes
  }

  matchParts(topic: string): readonly RemoteGroup[] {
    return this.#index.matchParts(topic)
  }

  matchShared(topic: string): readonly RemoteGroup[] | undefined {
    return this.#index.matchShared(topic)
  }
}

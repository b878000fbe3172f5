import { supports, type Capability } from '../../../core/capabilities.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { Member } from '../../../core/ports/membership.ts'

interface KnownNodes {
  readonly known: ReadonlySet<NodeId>
  readonly retired: ReadonlySet<NodeId>
}

/** Tracks whether every node that may come to host a replica can read a stored format. */
export class FormatSupport {
  readonly #capability: Capability
  /** Whether each node had the capability when it was last a member. */
  readonly #isSupported = new Map<NodeId, boolean>()

  constructor(capability: Capability) {
    this.#capability = capability
  }

  /** Returns true if all nodes have the capability. An offline node that this incarnation has never seen may return with any release. */
  update(
    members: readonly Pick<Member, 'nodeId' | 'protocolLevel'>[],
    { known, retired }: KnownNodes,
  ): boolean {
    for (const nodeId of retired) this.#isSupported.delete(nodeId)
    for (const member of members) this.#isSupported.set(member.nodeId, supports(member, this.#capability))
    return [...known, ...this.#isSupported.keys()].every(nodeId => this.#isSupported.get(nodeId) === true)
  }
}

import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { MessageId } from '../../core/publication.ts'
import { eligibility, type Eligibility } from '../../core/shared-members.ts'

export interface Refusal {
  readonly nodeId: NodeId
  /** Undefined at QoS 0, where no node refuses. */
  readonly id: MessageId | undefined
  /** The least strict level for which the node had no member. */
  readonly among: Eligibility
  /** True if the node had no working member. A refusal lapses when that changes. */
  readonly isOffline: boolean
}

type Noted = Pick<Refusal, 'among' | 'isOffline'> & { readonly untilMs: number }

/**
 * Remembers for `limits.sharedRefusalMs` which nodes have refused messages of one shared subscription.
 *
 * Up to `eligibility.keeping`, a refusal applies to all messages, which then prefer other nodes. The levels above are the last resort,
 * so there it applies only to its own message: a node that may not read one topic can be the only node for the next.
 */
export class GroupRefusals {
  /** By node id or `keyOf`, in the order in which they lapse. */
  readonly #noted = new Map<string, Noted>()

  add({ nodeId, id, among, isOffline }: Refusal, nowMs: number): void {
    for (const [key, { untilMs }] of this.#noted) {
      if (untilMs > nowMs) break
      this.#noted.delete(key)
    }
    const noted = { among, isOffline, untilMs: nowMs + limits.sharedRefusalMs }
    this.#renew(nodeId, noted)
    if (among > eligibility.keeping) this.#renew(keyOf(nodeId, id), noted)
  }

  /** True if the node would repeat a recent refusal, and should be skipped. */
  has({ nodeId, id, among, isOffline }: Refusal, nowMs: number): boolean {
    const key = among > eligibility.keeping ? keyOf(nodeId, id) : nodeId
    const noted = this.#noted.get(key)
    if (noted === undefined) return false
    if (noted.isOffline === isOffline && noted.untilMs > nowMs) return among <= noted.among
    this.#noted.delete(key)
    return false
  }

  #renew(key: string, noted: Noted): void {
    const before = this.#noted.get(key)?.among ?? eligibility.ready
    this.#noted.delete(key)
    this.#noted.set(key, before > noted.among ? { ...noted, among: before } : noted)
  }
}

/** No node id contains a slash, so the result differs from every node id. */
function keyOf(nodeId: NodeId, id: MessageId | undefined): string {
  return `${nodeId}/${id?.incarnation}/${id?.number}`
}

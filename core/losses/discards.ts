/** The one place through which a broker reports every message that it has routed to a receiver, and then gives up (PROTOCOL 1.21). */
import type { SharedTarget } from '../ports/routing.ts'
import type { Publication } from '../publication.ts'
import type { DiscardReason } from './discard-reasons.ts'

/**
 * `session`: a client's session or a queue partition, named by its client id. `group`: a shared subscription, named by its `$share/`
 * filter. `to-node` and `from-node`: the messages on their way to or from that node, whose subscribers are not known.
 */
export type ReceiverKind = 'session' | 'group' | 'to-node' | 'from-node'

export interface Discard {
  readonly kind: ReceiverKind
  readonly name: string
  readonly reason: DiscardReason
  /** Undefined if the messages were deleted from disk without being read. `count` is 1 otherwise. */
  readonly publication: Publication | undefined
  readonly count: number
  /** True if the receiver may have the message all the same, because it was sent but not acknowledged. */
  readonly wasSent: boolean
  /** True if the messages are in the journal, or would have been. The caller then reports and deletes them in one batch. */
  readonly isStored: boolean
}

export interface DiscardObserver {
  /** Called synchronously. It must not throw, or call into the broker. */
  discarded(discard: Discard): void
  /** True while the observer needs each message. The whole backlog of an ended session is then read before it is deleted. */
  readonly needsMessages: boolean
}

export class Discards {
  readonly observers = new Set<DiscardObserver>()

  report(discard: Discard): void {
    for (const observer of this.observers) observer.discarded(discard)
  }

  get needsMessages(): boolean {
    return this.observers.values().some(observer => observer.needsMessages)
  }
}

/** Describes a message that no member of a shared subscription gets. */
export function groupDiscard(
  { group, filter }: SharedTarget,
  reason: DiscardReason,
  publication: Publication,
): Discard {
  const name = `$share/${group}/${filter}`
  return { kind: 'group', name, reason, publication, count: 1, wasSent: false, isStored: publication.qos > 0 }
}

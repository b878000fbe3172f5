/**
 * The shared subscriptions that a client has joined before the turn of their SUBSCRIBE (see `EarlyRoutes`). A placeholder cannot stand in
 * for them, because other nodes would send it messages that no other member gets.
 *
 * A membership ends before any earlier packet that could notice it, so the client's packets keep their order.
 */
import type { LocalSubscription } from '../../../core/ports/routing.ts'
import type { SubscriptionRecord } from '../../../core/ports/storage/session-journal.ts'
import { topicMatches } from '../../../core/topic.ts'
import type { SessionSubscriptions } from '../session/session-subscriptions.ts'

/** Limits the cost of `leaveMatching`, which runs for every waiting PUBLISH. */
const MEMBERSHIPS_MAX = 256

export class EarlyMemberships {
  readonly #subscriptions: SessionSubscriptions
  /** By filter as subscribed. `covered` is the set of filters that the early barrier of its SUBSCRIBE covers. */
  readonly #joined = new Map<
    string,
    { readonly subscription: LocalSubscription; readonly covered: Set<string> }
  >()

  constructor(subscriptions: SessionSubscriptions) {
    this.#subscriptions = subscriptions
  }

  /** Adds the subscription and lists it in `covered`, unless the session has it already. */
  join(record: SubscriptionRecord, covered: Set<string>): void {
    if (this.#joined.size >= MEMBERSHIPS_MAX || this.#subscriptions.get(record.filter) !== undefined) return
    this.#joined.set(record.filter, { subscription: this.#subscriptions.add(record), covered })
    covered.add(record.filter)
  }

  /** Call before a PUBLISH, which must not reach a later subscription. */
  leaveMatching(topic: string): void {
    for (const [text, { subscription }] of this.#joined)
      if (topicMatches(subscription.filter, topic)) this.leave(text)
  }

  /** Ends the membership, if there is one. Its SUBSCRIBE then needs a barrier of its own. */
  leave(text: string): void {
    this.#joined.get(text)?.covered.delete(text)
    this.#remove(text)
  }

  /** Call just before a SUBSCRIBE makes its subscriptions. The removal and the addition cancel out, so other nodes see neither. */
  makeWay(covered: ReadonlySet<string>): void {
    for (const text of covered) this.#remove(text)
  }

  clear(): void {
    for (const text of this.#joined.keys()) this.#remove(text)
  }

  #remove(text: string): void {
    const membership = this.#joined.get(text)
    if (membership === undefined) return
    this.#joined.delete(text)
    // An earlier SUBSCRIBE or an operator may have replaced or removed the subscription.
    if (this.#subscriptions.get(text) === membership.subscription) this.#subscriptions.remove(text)
    else membership.covered.delete(text)
  }
}

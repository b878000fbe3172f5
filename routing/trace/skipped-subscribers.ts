import type { UndeliveredReason } from '../../core/delivery-outcome.ts'
import type { LocalDelivery, LocalMatch, LocalSubscription } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'

export interface SubscriptionSource {
  /** Returns the ordinary subscriptions that match the topic, without an ACL check. */
  subscriptionsFor?(topic: string): Iterable<LocalSubscription>
}

/** Returns the subscribers whose sessions never see the publication. `matches` are those that the ACL allows. */
export function skippedSubscribers(
  { topic, publisher }: Publication,
  matches: readonly LocalMatch[],
  index: SubscriptionSource,
): Map<LocalDelivery, UndeliveredReason> {
  const skipped = new Map<LocalDelivery, UndeliveredReason>()
  for (const { subscriber } of index.subscriptionsFor?.(topic) ?? []) skipped.set(subscriber, 'denied')
  for (const { subscriber, noLocal } of matches) {
    if (noLocal && subscriber.clientId === publisher) skipped.set(subscriber, 'no-local')
    else skipped.delete(subscriber)
  }
  return skipped
}

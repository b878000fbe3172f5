import type { LocalMatch, LocalSubscription } from './ports/routing.ts'

/** Returns the delivery options for one or more subscriptions of a subscriber that match the same topic [MQTT-3.3.4-2]. */
export function mergeSubscriptions(parts: readonly LocalSubscription[]): LocalMatch {
  const first = parts[0] as LocalSubscription
  if (parts.length === 1) return first
  return {
    subscriber: first.subscriber,
    qos: parts.reduce((highest, { qos }) => (qos > highest ? qos : highest), first.qos),
    noLocal: parts.every(({ noLocal }) => noLocal),
    retainAsPublished: parts.some(({ retainAsPublished }) => retainAsPublished),
    subscriptionIdentifiers: parts.flatMap(({ subscriptionIdentifiers }) => subscriptionIdentifiers),
    parts,
  }
}

/** Returns the subscriptions behind a match of the routing index. */
export function subscriptionsIn(match: LocalMatch): readonly LocalSubscription[] {
  return match.parts ?? [match as LocalSubscription]
}

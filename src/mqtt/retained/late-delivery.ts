/**
 * Delivers a retained message that reached this node only after a new subscription had read the index (PROTOCOL 10.8). An older
 * subscription needs nothing, because the publisher's node knew of it and forwards the message.
 */
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { LateSource } from '../../../core/ports/retained-sharing.ts'
import type { LocalMatch, LocalSubscription } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import { compareStamps, isTombstone, tombstoneOf } from '../../../core/retained/retained-entry.ts'
import { topicMatches } from '../../../core/topic.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { Session } from '../session/session.ts'
import type { RetainedMessages } from './retained-messages.ts'

/** Call when an entry was stored without being routed. Without a `source`, it is in this node's index. */
export function deliverLate(
  { index, retained, clock }: Pick<MqttServices, 'index' | 'clock'> & { readonly retained: RetainedMessages },
  entry: RetainedEntry,
  source?: LateSource,
): void {
  const { topic, stamp } = entry
  for (const match of index.match(topic, false)) {
    const session = match.subscriber
    if (!(session instanceof Session) || !session.isConnected) continue
    const publishedAtMs = clock.now() - retained.hybridClock.ageMs(stamp.time)
    const isMissed = (candidate: LocalSubscription): boolean =>
      publishedAtMs <= (candidate.routedFromMs ?? -Infinity) && source?.isNeededBy(candidate) !== false
    const subscription = missedBy(session, match, topic, isMissed)
    if (subscription === undefined) continue
    if (subscription.noLocal && retained.publishedBy(session.clientId)(entry)) continue
    if (isTombstone(entry)) {
      if (mayDeliver(session, subscription, topic)) session.deliver(tombstoneOf(entry), subscription)
      continue
    }
    const deliver = (whole: Publication | undefined): void => {
      if (!isVersionOf(whole, entry) || !mayDeliver(session, subscription, topic)) return
      session.deliverRetained(whole, subscription)
      session.client?.pendingRetained?.afterLive(whole)
    }
    if (source === undefined) retained.complete(topic, deliver)
    else source.complete(entry, deliver)
  }
}

function missedBy(
  session: Session,
  match: LocalMatch,
  topic: string,
  isMissed: (subscription: LocalSubscription) => boolean,
): LocalSubscription | undefined {
  const only = match.filter === undefined ? undefined : session.subscriptions.get(match.filter)
  if (only === match) return isMissed(only) ? only : undefined
  for (const [, subscription] of session.subscriptions)
    if (isMissed(subscription) && topicMatches(subscription.filter, topic)) return subscription
  return undefined
}

function isVersionOf(message: Publication | undefined, { stamp }: RetainedEntry): message is Publication {
  return message?.stamp !== undefined && compareStamps(message.stamp, stamp) === 0
}

/** A late message must neither follow a newer live one nor displace messages from the session's queue. */
function mayDeliver(session: Session, subscription: LocalSubscription, topic: string): boolean {
  const { client, subscriptions, hasRoom } = session
  if (client === undefined || !hasRoom || client.liveTopics?.has(topic) === true) return false
  return subscriptions.get(subscription.filter) === subscription && session.mayRead(topic)
}

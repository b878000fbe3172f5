/**
 * Delivers a retained message that reached this node only after a new subscription had read the index (PROTOCOL 10.8). An older
 * subscription waits for the forward, because the publisher's node knew of it.
 */
import { subscriptionsIn } from '../../../core/merged-match.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { LateSource } from '../../../core/ports/retained-sharing.ts'
import type { LocalMatch, LocalSubscription } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import { compareStamps, isTombstone, tombstoneOf } from '../../../core/retained/retained-entry.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { Session } from '../session/session.ts'
import { LiveTopics } from './live-topics.ts'
import type { RetainedMessages } from './retained-messages.ts'
import type { RetainedRepeats } from './retained-repeats.ts'

interface LateServices extends Pick<MqttServices, 'index' | 'clock'> {
  readonly retained: RetainedMessages
  readonly repeats: Pick<RetainedRepeats, 'expectForward'>
}

/** Call when an entry was stored without being routed. Without a `source`, it is in this node's index. */
export function deliverLate(services: LateServices, entry: RetainedEntry, source?: LateSource): void {
  const { index, retained, clock, repeats } = services
  const publishedAtMs = clock.now() - retained.hybridClock.ageMs(entry.stamp.time)
  const waiting: LocalMatch[] = []
  for (const match of index.match(entry.topic, false)) {
    const session = match.subscriber
    if (!(session instanceof Session) || !session.isClient) continue
    const lacking = subscriptionsIn(match).filter(subscription => source?.isNeededBy(subscription) !== false)
    const missed = lacking.filter(({ routedFromMs = -Infinity }) => publishedAtMs <= routedFromMs)
    if (missed.length < lacking.length) waiting.push(match)
    if (session.isConnected)
      for (const subscription of missed) deliverTo(session, subscription, entry, retained, source)
  }
  // Last, because the delivery of a deletion above would be taken for its forward.
  for (const match of waiting) repeats.expectForward(entry, match, publishedAtMs)
}

/** Each node restamps by its own amount, so a peer's entry may then win although it is older than one that subscribers have received. */
export function stopLateDelivery({ index }: LateServices, topic: string): void {
  for (const { subscriber } of index.match(topic, false))
    if (subscriber instanceof Session && subscriber.client !== undefined)
      (subscriber.client.liveTopics ??= new LiveTopics()).add(topic)
}

function deliverTo(
  session: Session,
  subscription: LocalSubscription,
  entry: RetainedEntry,
  retained: RetainedMessages,
  source: LateSource | undefined,
): void {
  const { topic } = entry
  if (subscription.noLocal && retained.publishedBy(session.clientId)(entry)) return
  if (isTombstone(entry)) {
    if (mayDeliver(session, subscription, topic)) session.deliver(tombstoneOf(entry), subscription)
    return
  }
  const deliver = (whole: Publication | undefined): void => {
    if (!isVersionOf(whole, entry) || !mayDeliver(session, subscription, topic)) return
    session.deliverRetained(whole, subscription)
    session.client?.pendingRetained?.afterLive(whole)
  }
  if (source === undefined) retained.complete(topic, deliver)
  else source.complete(entry, deliver)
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

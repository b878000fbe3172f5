/**
 * Decides which copies of a message a client gets if several of its subscriptions match (`mqtt.overlappingSubscriptions`).
 *
 * A queued message lists the identifiers of its copies. The stored and migrated formats cannot express a copy without an identifier, so
 * a repeated identifier stands for it.
 */
import { mergeSubscriptions, subscriptionsIn } from '../../../core/merged-match.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { LocalMatch, LocalSubscription } from '../../../core/ports/routing.ts'
import type { StoredSession } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { parseList } from '../../../core/subscription-list.ts'
import { topicMatches } from '../../../core/topic.ts'
import type { MqttOptions } from '../mqtt-options.ts'
import type { QueuedMessage } from './delivery-queue.ts'
import { loggedName } from '../client-warning.ts'

const NO_IDENTIFIER = 0

export type Copy = Pick<QueuedMessage, 'qos' | 'retain' | 'subscriptionIdentifiers'>

export class OverlappingSubscriptions {
  readonly #isSeparate: boolean
  readonly #logger: Logger
  #hasLoggedHint = false

  constructor({ overlappingSubscriptions }: MqttOptions, logger: Logger) {
    this.#isSeparate = overlappingSubscriptions !== 'merged'
    this.#logger = logger
  }

  /** Returns the options for the one message that a session gets for a merged match. */
  resolve(given: LocalMatch, { publisher }: Publication): LocalMatch {
    const { clientId } = given.subscriber
    const match =
      publisher === clientId && !given.noLocal
        ? mergeSubscriptions(subscriptionsIn(given).filter(({ noLocal }) => !noLocal)) // [MQTT-3.8.3-3]
        : given
    if (match.parts === undefined || match.subscriptionIdentifiers.length === 0) return match
    if (!this.#isSeparate) {
      if (!this.#hasLoggedHint && new Set(match.subscriptionIdentifiers).size > 1) this.#logHint(clientId)
      return match
    }
    const identifiers = [...new Set(match.subscriptionIdentifiers)]
    if (match.parts.length > match.subscriptionIdentifiers.length) identifiers.push(identifiers[0] as number)
    return { ...match, subscriptionIdentifiers: identifiers }
  }

  /** Returns the part of a match whose copies are sent below QoS 2, if there is one. */
  belowQos2(match: LocalMatch): LocalMatch | undefined {
    if (match.qos < 2) return match
    if (!this.#isSeparate) return undefined
    const parts = subscriptionsIn(match)
    const atQos2 = new Set(parts.filter(({ qos }) => qos === 2).map(identifierOf))
    const others = parts.filter(part => !atQos2.has(identifierOf(part)))
    return others.length === 0 ? undefined : mergeSubscriptions(others)
  }

  /** Returns the part of a match whose copies are sent above QoS 0, if there is one. */
  aboveQos0(match: LocalMatch): LocalMatch | undefined {
    if (match.qos === 0) return undefined
    const { parts } = match
    if (!this.#isSeparate || parts === undefined || parts.every(({ qos }) => qos > 0)) return match
    const aboveQos0 = new Set(parts.filter(({ qos }) => qos > 0).map(identifierOf))
    const kept = parts.filter(part => aboveQos0.has(identifierOf(part)))
    return kept.length === parts.length ? match : mergeSubscriptions(kept)
  }

  /** True if a message for this session can be sent as several copies. */
  mayCopy({ subscriptions, subscriptionList }: StoredSession): boolean {
    if (!this.#isSeparate) return false
    const records = subscriptionList === undefined ? subscriptions : parseList(subscriptionList)
    return records.some(({ subscriptionIdentifier }) => subscriptionIdentifier !== undefined)
  }

  /** Returns the number of packets in which a message with these options is sent. */
  copyCount({ subscriptionIdentifiers }: Pick<Copy, 'subscriptionIdentifiers'>): number {
    return this.#isSeparate ? Math.max(1, subscriptionIdentifiers.length) : 1
  }

  /**
   * Returns the copies of a message, highest QoS first. Each has the current options of its subscriptions, or the message's if those have
   * ended. `subscriptions` are all those of the session.
   */
  copiesOf(message: Copy, topic: string, subscriptions: readonly LocalSubscription[]): Copy[] {
    const identifiers = new Set(message.subscriptionIdentifiers)
    if (identifiers.size < message.subscriptionIdentifiers.length) identifiers.add(NO_IDENTIFIER)
    const isMatching = (subscription: LocalSubscription): boolean =>
      identifiers.has(identifierOf(subscription)) &&
      subscription.group === undefined &&
      topicMatches(subscription.filter, topic)
    const matching = Map.groupBy(subscriptions.filter(isMatching), identifierOf)
    const ordered = [...identifiers].sort((a, b) => a - b) // the order of matches can differ between nodes
    const copies = ordered.flatMap(identifier => {
      const parts = matching.get(identifier)
      const subscriptionIdentifiers = identifier === NO_IDENTIFIER ? [] : [identifier]
      if (parts === undefined)
        return identifier === NO_IDENTIFIER
          ? []
          : { qos: message.qos, retain: message.retain, subscriptionIdentifiers }
      const { qos, retainAsPublished } = mergeSubscriptions(parts)
      const retain = message.retain && retainAsPublished
      return { qos: Math.min(qos, message.qos) as QoS, retain, subscriptionIdentifiers }
    })
    return copies.sort((a, b) => b.qos - a.qos)
  }

  #logHint(clientId: string): void {
    this.#hasLoggedHint = true
    this.#logger.info(
      'a message matched several subscriptions of one client, and was sent once with all their identifiers; if the client ignores such messages, as Node-RED does, set mqtt.overlappingSubscriptions to separate',
      { event: 'client.identifiers-merged', clientId: loggedName(clientId) },
    )
  }
}

function identifierOf({ subscriptionIdentifiers }: LocalSubscription): number {
  return subscriptionIdentifiers[0] ?? NO_IDENTIFIER
}

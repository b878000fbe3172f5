/**
 * Decides which new messages a node refuses while it is low on disk or memory (PROTOCOL 1.7). The decision precedes routing, so a refused
 * message reaches no subscriber, and an admitted one is stored for all of them.
 */
import { limits } from '../../core/limits.ts'
import { printable } from '../../core/logging/printable.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { LogFields } from '../../core/ports/logger.ts'
import type { Publication } from '../../core/publication.ts'
import { topicAckOf } from '../../core/queues/queue-names.ts'
import type { MqttServices } from './mqtt-services.ts'
import type { PublishOrigin } from './publish-origin.ts'
import type { RetainedMessages } from './retained/retained-messages.ts'

export interface AdmissionServices extends Pick<
  MqttServices,
  'clock' | 'index' | 'logger' | 'room' | 'router' | 'stats'
> {
  readonly retained: RetainedMessages
}

export class SpaceAdmission {
  readonly #services: AdmissionServices
  readonly #log: ThrottledLog

  constructor(services: AdmissionServices) {
    const { clock, logger, room } = services
    this.#services = services
    this.#log = new ThrottledLog(clock, (topic, count) =>
      logger.warn(`refusing messages that this node would have to store: ${room.shortage ?? ''}`, {
        event: 'session.no-space',
        ...this.#offlineSubscriberOf(topic),
        topic: printable(topic, limits.loggedNameLengthMax),
        count,
      }),
    )
  }

  /** True if the node has no space for the message. Counts and logs that. */
  refuses({ source }: PublishOrigin, message: Publication): boolean {
    const { room, stats } = this.#services
    if (message.qos === 0 || source.usesReserve === true || !room.isFull || !this.#needsSpace(message))
      return false
    stats.publishesNoSpace++
    this.#log.note(message.topic)
    return true
  }

  /** Names one offline session that subscribes to the topic, if there is any. */
  #offlineSubscriberOf(topic: string): LogFields | undefined {
    const matches = this.#services.index.match(topic)
    const session = matches.find(({ qos, subscriber }) => qos > 0 && !subscriber.isConnected)?.subscriber
    return (
      session && {
        clientId: printable(session.clientId, limits.loggedNameLengthMax),
        queued: session.queuedCount,
      }
    )
  }

  #needsSpace(message: Publication): boolean {
    const { retained, router } = this.#services
    const { topic, payload, retain } = message
    const freesSpace = (retain && payload.length === 0) || topicAckOf(topic) !== undefined
    if (freesSpace) return false
    return (retain && retained.limits.exceedsCapacity(topic, payload.length)) || router.addsToBacklog(message)
  }
}

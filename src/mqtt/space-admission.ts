/**
 * Decides which new messages a node refuses while it or a peer is low on disk or memory (PROTOCOL 1.7), a backlog is at its share (1.17),
 * or a configured queue is not available yet. The decision precedes routing, so a refused message reaches no subscriber, and an admitted
 * one is stored for all of them.
 */
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { LogFields } from '../../core/ports/logger.ts'
import type { Publication } from '../../core/publication.ts'
import { topicAckOf } from '../../core/queues/queue-names.ts'
import type { MqttServices } from './mqtt-services.ts'
import type { PublishOrigin } from './publish-origin.ts'
import type { RetainedMessages } from './retained/retained-messages.ts'
import { loggedName } from './client-warning.ts'

export interface AdmissionServices extends Pick<
  MqttServices,
  'clock' | 'diskShare' | 'index' | 'logger' | 'room' | 'router' | 'stats'
> {
  readonly retained: RetainedMessages
  readonly queues?: { wouldMissQueue(topic: string): boolean } | undefined
}

export class SpaceAdmission {
  readonly #services: AdmissionServices
  readonly #log: ThrottledLog
  readonly #peerLog: ThrottledLog
  readonly #shareLog: ThrottledLog

  constructor(services: AdmissionServices) {
    const { clock, logger, room } = services
    this.#services = services
    this.#log = new ThrottledLog(clock, (topic, count) =>
      logger.warn(`refusing messages that this node would have to store: ${room.shortage ?? ''}`, {
        event: 'session.no-space',
        ...this.#offlineSubscriberOf(topic),
        topic: loggedName(topic),
        count,
      }),
    )
    this.#shareLog = new ThrottledLog(clock, (topic, count) =>
      logger.warn(
        'refusing messages for a queue, connector, outbox or webhook that is at its share of the disk; grapevine status names it',
        { event: 'backlog.refusing', topic: loggedName(topic), count },
      ),
    )
    this.#peerLog = new ThrottledLog(clock, (peer, count) =>
      logger.warn(
        'refusing messages for offline clients or queues of a member that is out of disk space or memory, or whose queue is at its share of the disk',
        {
          event: 'member.no-space',
          peer,
          count,
        },
      ),
    )
  }

  /** True if this node or a subscriber's node has no space for the message, which is counted and logged, or if a queue would miss it. */
  refuses({ source }: PublishOrigin, message: Publication): boolean {
    const { room, diskShare, router, stats, queues } = this.#services
    if (message.qos === 0 || source.usesReserve === true) return false
    // `ConfiguredQueues` has logged the cause.
    if (queues?.wouldMissQueue(message.topic) === true) return true
    const peer = router.peerWithoutSpace(message)
    const isAtShare = diskShare.isRefusing && router.reachesFullBacklog(message)
    const lacksSpace = peer !== undefined || isAtShare || (room.isFull && this.#needsSpace(message))
    if (!lacksSpace || freesSpace(message)) return false
    stats.publishesNoSpace++
    if (peer !== undefined) this.#peerLog.note(peer)
    else (isAtShare ? this.#shareLog : this.#log).note(message.topic)
    return true
  }

  /** Names one offline session that subscribes to the topic, if there is any. */
  #offlineSubscriberOf(topic: string): LogFields | undefined {
    const matches = this.#services.index.match(topic)
    const session = matches.find(({ qos, subscriber }) => qos > 0 && !subscriber.isConnected)?.subscriber
    return (
      session && {
        clientId: loggedName(session.clientId),
        queued: session.queuedCount,
      }
    )
  }

  #needsSpace(message: Publication): boolean {
    const { retained, router } = this.#services
    const { topic, payload, retain } = message
    return (retain && retained.limits.exceedsCapacity(topic, payload.length)) || router.addsToBacklog(message)
  }
}

function freesSpace({ topic, payload, retain }: Publication): boolean {
  return (retain && payload.length === 0) || topicAckOf(topic) !== undefined
}

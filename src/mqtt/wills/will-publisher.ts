/** Publishes a will under the id that it got at CONNECT, by which nodes and sessions drop a repeat. */
import { timeOfWallMs } from '../../../core/hybrid-clock.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { WillRecord } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import type { EndBounds, LateWill } from '../../../core/retained/late-will.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { OwnPublications } from '../own-publications.ts'
import { sources } from '../publish-origin.ts'
import { isObsolete } from '../retained/late-wills.ts'
import type { RetainedMessages } from '../retained/retained-messages.ts'
import { SessionRights } from '../session/session-rights.ts'
import type { Will } from './will.ts'
import { loggedName } from '../client-warning.ts'

/** A will has no publisher that a slow subscriber could pause. */
const IGNORED = { hold: () => undefined, releaseHold: () => undefined }

export interface PublisherServices extends Pick<
  MqttServices,
  'clock' | 'timeline' | 'logger' | 'stats' | 'access' | 'clockSync'
> {
  readonly retained: RetainedMessages
  readonly publications: Pick<OwnPublications, 'publishAndWait'>
}

export class WillPublisher {
  readonly #services: PublisherServices
  readonly #refused: ThrottledLog

  constructor(services: PublisherServices) {
    this.#services = services
    this.#refused = new ThrottledLog(services.clock, (detail, count) =>
      services.logger.warn('wills were refused', { event: 'will.refused', detail, count }),
    )
  }

  /** Resolves when a client's message would be acknowledged. `ended` is undefined if the will has only just become due. */
  async publish(will: Will, rights: SessionRights, ended: EndBounds | undefined): Promise<void> {
    const { publications, retained, stats } = this.#services
    const message = this.#messageOf(will)
    const late = ended && (await this.#lateWillOf(message, ended))
    if (late !== undefined && message.retain && isObsolete(retained, message, late)) {
      stats.willsSuperseded++
      return
    }
    const clientId = message.publisher
    const username = rights.username || undefined
    const origin = { source: sources.will, clientId, username, rights, late, backpressure: IGNORED }
    await publications.publishAndWait(message, origin, refusal => {
      if (refusal === undefined) stats.willsPublished++
      else this.#refused.note(`${loggedName(clientId)}: ${refusal.detail}`)
    })
  }

  /** Publishes a dead node's will from the coordination store. That node failed between the two wall clock times. */
  publishStored(will: WillRecord, aliveAtMs: number, deadAtMs: number): Promise<void> {
    const { policy } = this.#services.access
    const rights = SessionRights.restore(will.publication.publisher, policy, will.identity ?? {})
    return this.publish(will, rights, { earliest: timeOfWallMs(aliveAtMs), latest: timeOfWallMs(deadAtMs) })
  }

  async #lateWillOf({ topic, retain, id }: Publication, ended: EndBounds): Promise<LateWill> {
    const { sharing, hybridClock } = this.#services.retained
    await this.#services.clockSync?.whenSynchronized()
    const found = retain ? await sharing?.findElsewhere(topic) : undefined
    // The bounds may come from a clock that is ahead.
    const latest = Math.min(ended.latest, hybridClock.next())
    return { earliest: Math.min(ended.earliest, latest), latest, incarnation: id?.incarnation ?? 0, found }
  }

  #messageOf({ publication, messageExpirySeconds }: Will): Publication {
    const { timeline } = this.#services
    const expiresAtMs =
      messageExpirySeconds === undefined ? undefined : timeline.now() + messageExpirySeconds * 1000
    return { ...publication, expiresAtMs }
  }
}

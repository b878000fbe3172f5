/** Publishes a will under the id that it got at CONNECT, by which nodes and sessions drop a repeat. */
import { timeOfWallMs } from '../../../core/hybrid-clock.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { WillRecord } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import type { EndBounds, LateWill } from '../../../core/retained/late-will.ts'
import { delayTargetOf } from '../delayed/delayed-ingress.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { OwnPublications } from '../own-publications.ts'
import { sources } from '../publish-origin.ts'
import { isObsolete } from '../retained/late-wills.ts'
import type { RetainedMessages } from '../retained/retained-messages.ts'
import { SessionRights } from '../session/session-rights.ts'
import { findRevocation, isRemovedFileUser, isRevocable } from '../session/stored-login.ts'
import type { Will } from './will.ts'
import { loggedName } from '../client-warning.ts'

/** A will has no publisher that a slow subscriber could pause. */
const IGNORED = { hold: () => undefined, releaseHold: () => undefined }

const REFUSALS = {
  'user-removed': 'its user was removed',
  'key-withdrawn': 'the key of its token is no longer trusted',
  'denied-by-service': 'the authorization service denies it',
}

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
    const { publications, retained, stats, access, clock } = this.#services
    const message = this.#messageOf(will)
    const { publisher: clientId, topic, qos, retain } = message
    const { login } = will
    const username = rights.username || undefined
    if (isRemovedFileUser(access.policy, username, login))
      return this.#noteRefusal(clientId, REFUSALS['user-removed'])
    if (isRevocable(login) && this.#mayHaveWaited(will)) {
      const request = { topic: delayTargetOf(topic) ?? topic, qos, retain }
      const revocation = await findRevocation(access.policy, clock, { clientId, username, login, request })
      if (revocation !== undefined) return this.#noteRefusal(clientId, REFUSALS[revocation])
    }
    const late = ended && (await this.#lateWillOf(message, ended))
    if (late !== undefined && retain && isObsolete(retained, message, late)) {
      stats.willsSuperseded++
      return
    }
    const origin = { source: sources.will, clientId, username, rights, login, late, backpressure: IGNORED }
    await publications.publishAndWait(message, origin, refusal => {
      if (refusal === undefined) stats.willsPublished++
      else this.#noteRefusal(clientId, refusal.detail)
    })
  }

  /** Publishes a dead node's will from the coordination store. That node failed between the two wall clock times. */
  publishStored(will: WillRecord, aliveAtMs: number, deadAtMs: number): Promise<void> {
    const { policy } = this.#services.access
    const rights = SessionRights.restore(will.publication.publisher, policy, will.identity ?? {})
    const ended = { earliest: timeOfWallMs(aliveAtMs), latest: timeOfWallMs(deadAtMs) }
    return this.publish({ ...will, login: will.identity?.login }, rights, ended)
  }

  /** False if the will's connection has only just ended on this node. `Reauthorization` has checked the will until then. */
  #mayHaveWaited({ delaySeconds, wasDelayed, publication }: Will): boolean {
    const { incarnation } = this.#services.retained
    return (
      delaySeconds > 0 || wasDelayed === true || (publication.id?.incarnation ?? incarnation) !== incarnation
    )
  }

  #noteRefusal(clientId: string, detail: string): void {
    this.#refused.note(`${loggedName(clientId)}: ${detail}`)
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

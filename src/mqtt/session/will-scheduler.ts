/**
 * Publishes the wills of this node's clients, immediately or after their delay unless the client returns (MQTT 5
 * section 3.1.3.2.2). On the cluster leader it also publishes the wills of dead nodes.
 *
 * A will keeps the id it got at CONNECT, so nodes and sessions that remember the id drop a repeat. Invariant: each pending will fires once
 * or is cancelled. After it fires, it stays in the journal and the coordination store until its publication is confirmed (PROTOCOL 11.6).
 */
import { wallMsOf } from '../../../core/hybrid-clock.ts'
import type { ClientId, FencingToken } from '../../../core/ids.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { RetainedReplica } from '../../../core/ports/retained.ts'
import type { WillRecord } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import { printable } from '../../../core/logging/printable.ts'
import { limits } from '../../../core/limits.ts'
import { SessionRights } from './session-rights.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { OwnPublications } from '../own-publications.ts'
import { willRecord, type Will } from './will.ts'
import { sources, type PublishOrigin } from '../publish-origin.ts'
import type { Refusal } from '../publish-refusals.ts'

interface WillServices extends Pick<
  MqttServices,
  'clock' | 'timeline' | 'logger' | 'stats' | 'ownership' | 'access' | 'storesWillIdentity'
> {
  readonly retained: Pick<RetainedReplica, 'entryOf'>
  readonly publications: Pick<OwnPublications, 'publishAndWait'>
}

interface WillOwner {
  readonly clientId: ClientId
  readonly token: FencingToken
  readonly expiryIntervalSeconds: number
  /** The will currently stored for the session. */
  readonly will: Will | undefined
  clearWillAfter(confirmed: Promise<unknown>): void
  readonly rights: SessionRights
}

interface PendingWill {
  readonly will: Will
  readonly owner: WillOwner
  readonly token: FencingToken
  readonly timer: Timer
}

export class WillScheduler {
  readonly #services: WillServices
  readonly #claims: Pick<ReadonlySet<ClientId>, 'has'>
  readonly #pending = new Map<ClientId, PendingWill>()
  readonly #refused: ThrottledLog

  /** `claims` lists the clients with a session claim in progress. The claim, not this class, then updates the coordination store's will. */
  constructor(services: WillServices, claims: Pick<ReadonlySet<ClientId>, 'has'>) {
    this.#services = services
    this.#claims = claims
    this.#refused = new ThrottledLog(services.clock, (detail, count) =>
      services.logger.warn('wills were refused', { event: 'will.refused', detail, count }),
    )
  }

  /**
   * Publishes or schedules the will of a closed connection; it is due at min(will delay, session expiry)
   * [MQTT-3.1.2-8]. If `isReplaced`, a later connection has taken over, so the will in the coordination store is left unchanged.
   */
  connectionLost(owner: WillOwner, will: Will, isReplaced = false): void {
    const { clientId, token, expiryIntervalSeconds } = owner
    const delayMs = Math.min(will.delaySeconds, expiryIntervalSeconds) * 1000
    if (delayMs === 0) {
      this.#publishOf(owner, will)
      if (!isReplaced) this.#keep(clientId, token, undefined)
      return
    }
    this.cancel(clientId)
    const { clock } = this.#services
    const timer = clock.schedule(delayMs, () => this.sessionEnded(clientId))
    this.#pending.set(clientId, { will, owner, token, timer })
    // If this node dies, the leader needs to know when the will is due.
    if (!isReplaced) this.#keep(clientId, token, this.recordOf(will, owner.rights), clock.wallNow() + delayMs)
  }

  /** Removes the will's copy from the coordination store, for example after a normal disconnect [MQTT-3.14.4-3]. */
  discard({ clientId, token }: WillOwner): void {
    this.#keep(clientId, token, undefined)
  }

  /** Returns the will as the coordination store keeps it. */
  recordOf(will: Will, rights: SessionRights): WillRecord {
    const identity = rights.record()
    const isKnown = (identity.grant ?? identity).username !== undefined
    return isKnown && this.#services.storesWillIdentity?.() === true
      ? { ...willRecord(will), identity }
      : willRecord(will)
  }

  isPending(clientId: ClientId): boolean {
    return this.#pending.has(clientId)
  }

  /** Cancels a pending will, for example after a reconnect or migration. Its copy in the coordination store is left unchanged. */
  cancel(clientId: ClientId): void {
    this.#pending.get(clientId)?.timer.cancel()
    this.#pending.delete(clientId)
  }

  /** Publishes the pending will, if any, unless the ACL denies it. Called when its delay elapses or the session ends [MQTT-3.1.2-8]. */
  sessionEnded(clientId: ClientId): void {
    const pending = this.#pending.get(clientId)
    if (pending === undefined) return
    this.cancel(clientId)
    const { owner, will, token } = pending
    this.#publishOf(owner, will)
    this.#keep(clientId, token, undefined)
  }

  /** Publishes the will of a dead node's client. Resolves when `OwnPublications.publishAndWait` does. */
  async publishFor(will: WillRecord, dueAtMs?: number): Promise<void> {
    const { publisher: clientId } = will.publication
    const origin = originOf(
      clientId,
      SessionRights.restore(clientId, this.#services.access.policy, will.identity ?? {}),
    )
    const retain = will.publication.retain && !this.#isSuperseded(will, dueAtMs)
    const message = { ...this.#messageOf(will), retain }
    this.#report(clientId, await this.#services.publications.publishAndWait(message, origin))
  }

  /**
   * True if the topic's retained message has changed since the will was due. That compares two nodes' clocks, so it is limited to wills
   * with a due time but no delay, which a later CONNECT has left behind.
   */
  #isSuperseded({ publication, delaySeconds }: WillRecord, dueAtMs: number | undefined): boolean {
    if (dueAtMs === undefined || delaySeconds > 0) return false
    const current = this.#services.retained.entryOf(publication.topic)
    return current !== undefined && wallMsOf(current.stamp.time) > dueAtMs
  }

  /** Cancels the timers. Delayed wills stay stored, for the next incarnation or the leader to publish. */
  stop(): void {
    for (const clientId of [...this.#pending.keys()]) this.cancel(clientId)
  }

  #keep(clientId: ClientId, token: FencingToken, will: WillRecord | undefined, dueAtMs?: number): void {
    if (!this.#claims.has(clientId)) void this.#services.ownership.setWill(clientId, token, will, dueAtMs)
  }

  #publishOf(owner: WillOwner, will: Will): void {
    const { publications, ownership } = this.#services
    const { clientId, rights } = owner
    const confirmed = publications.publishAndWait(
      this.#messageOf(will),
      { ...originOf(clientId, rights), ignoresBackpressure: true },
      refusal => this.#report(clientId, refusal),
    )
    if (owner.will?.publication === will.publication) owner.clearWillAfter(confirmed)
    ownership.keepWillUntil?.(this.recordOf(will, rights), confirmed, this.#claims.has(clientId))
  }

  #report(clientId: ClientId, refusal: Refusal | undefined): void {
    if (refusal === undefined) this.#services.stats.willsPublished++
    else this.#refused.note(`${printable(clientId, limits.loggedNameLengthMax)}: ${refusal.detail}`)
  }

  #messageOf({ publication, messageExpirySeconds }: Will): Publication {
    const { timeline } = this.#services
    const expiresAtMs =
      messageExpirySeconds === undefined ? undefined : timeline.now() + messageExpirySeconds * 1000
    return { ...publication, expiresAtMs }
  }
}

function originOf(clientId: ClientId, rights: SessionRights): PublishOrigin {
  return { source: sources.will, clientId, username: rights.username || undefined, rights }
}

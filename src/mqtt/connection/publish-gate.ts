/**
 * Holds a connection's PUBLISH packets while something must happen first, and resumes its input afterwards (PROTOCOL 1.13).
 *
 * A PUBLISH waits for _barriers_, because a request could otherwise reach another node before the route for its response. It waits for
 * _answers_ from the authorization service, the `onPublish` hook or a shared retained index, and for the client's previous connection.
 *
 * The same rules apply to every cause. The connection reads ahead, and its input outlives the socket. A takeover waits for a limited time.
 * After that, and in a shutdown, barriers are skipped, and the input that still needs an answer becomes a `DetachedInput`.
 */
import { limits } from '../../../core/limits.ts'
import type { AppliedLevel } from '../../../core/ports/routing.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { Session } from '../session/session.ts'

/** How long a takeover waits for the packets behind the gate. A client that keeps sending must not prevent it. */
const TAKEOVER_DELAY_MS_MAX = 1000

export interface GatedConnection {
  publishGate: PublishGate | undefined
  continueReading(): void
  readonly services: Pick<MqttServices, 'barrier' | 'clock' | 'options'>
}

/** Ends a hold. Must be called at most once. */
type Release = () => void

export class PublishGate {
  /** True while the connection's input is paused at the gate. */
  isBlocking = false
  readonly #connection: GatedConnection
  #barrierCount = 0
  #answerCount = 0
  #skipsBarriers = false
  /** When a migrated session's routes changed, until a barrier covers them. */
  #migratedAtMs: number | undefined
  #takeoverAtMs: number | undefined

  /** Returns the connection's gate. It exists only while it is needed, so that other messages pay for one comparison. */
  static of(connection: GatedConnection): PublishGate {
    return (connection.publishGate ??= new PublishGate(connection))
  }

  /**
   * Makes the first PUBLISH wait for the routes of a session that has migrated here, because its old owner passes on no QoS 0 messages.
   * The barrier starts only with that PUBLISH, so a client that stays silent or subscribes again causes no additional one.
   */
  static awaitMigration(connection: GatedConnection, { arrival, subscriptions }: Session): void {
    const { clock, options } = connection.services
    if (arrival === undefined || subscriptions.size === 0 || options.subackBarrier === 'local') return
    // A shared subscription's route also changes when its member connects.
    PublishGate.of(connection).#migratedAtMs = subscriptions.hasShared ? clock.now() : subscriptions.addedAtMs
  }

  private constructor(connection: GatedConnection) {
    this.#connection = connection
  }

  /** Holds later PUBLISH packets for a barrier that covers all routes of the session. */
  holdForBarrier(level: AppliedLevel): Release {
    if (level !== 'quorum') this.#migratedAtMs = undefined
    this.#barrierCount++
    return () => {
      this.#barrierCount--
      this.#openIfFree()
    }
  }

  /** Holds later PUBLISH packets for an answer. */
  hold(): Release {
    this.#answerCount++
    return () => {
      this.#answerCount--
      this.#openIfFree()
    }
  }

  /** Like `hold`, for the packet that is being handled. Its handler must return `retry`. */
  pause(): Release {
    this.isBlocking = true
    return this.hold()
  }

  /** Returns true if a PUBLISH must wait. The gate then resumes reading when it opens. */
  blocksPublish(): boolean {
    if (this.#migratedAtMs !== undefined) this.#checkRoutes(this.#migratedAtMs)
    return (this.isBlocking = this.#isClosed)
  }

  /** Returns true if a takeover should be retried later. The first such result starts the deadline. */
  delaysTakeover(): boolean {
    if (!this.isBlocking) return false
    const nowMs = this.#connection.services.clock.now()
    this.#takeoverAtMs ??= nowMs + TAKEOVER_DELAY_MS_MAX
    return nowMs < this.#takeoverAtMs
  }

  /** Call when the connection is about to close, and cannot receive a response anyway. The caller resumes reading. */
  skipBarriers(): void {
    this.#skipsBarriers = true
    this.isBlocking &&= this.#isClosed
  }

  get #isClosed(): boolean {
    return this.#answerCount > 0 || (this.#barrierCount > 0 && !this.#skipsBarriers)
  }

  #checkRoutes(changedAtMs: number): void {
    const { barrier } = this.#connection.services
    this.#migratedAtMs = undefined
    if (barrier.isAppliedUpTo(changedAtMs, 'settled')) this.#discardIfUnused()
    else barrier.whenApplied('settled', limits.settledMs, this.holdForBarrier('settled'))
  }

  #openIfFree(): void {
    if (this.#isClosed) return
    this.#discardIfUnused()
    if (!this.isBlocking) return
    this.isBlocking = false
    this.#connection.continueReading()
  }

  #discardIfUnused(): void {
    const keepsTime = this.#migratedAtMs !== undefined || this.#takeoverAtMs !== undefined
    if (this.#barrierCount + this.#answerCount === 0 && !keepsTime) this.#connection.publishGate = undefined
  }
}

/**
 * Applies a client's publish rate limit to its connection. Exists only if `limits` configures one.
 *
 * A packet of any size is accepted whole, and the next PUBLISH waits until the deficit is repaid, or is refused (MQTT 5 with
 * `publishExcess: refuse`). The wait is capped at ten seconds, so that the client does not assume that the node is down. Other packets
 * ahead of that PUBLISH are handled immediately.
 */
import type { ClientId } from '../../../core/ids.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import { packetType } from '../wire/packet-types.ts'
import type { Buckets, PublishAllowances } from './publish-allowances.ts'
import type { ClientIdentity } from './connection-roles.ts'
import type { ConnectionServices } from './connection-services.ts'

interface ThrottledConnection extends ClientIdentity {
  continueReading(): void
  readonly services: Pick<
    ConnectionServices,
    'access' | 'clock' | 'connectLimits' | 'events' | 'overRateLimit' | 'stats'
  >
}

/** Minimum pause, so that a high rate limit does not start a timer for every message. */
const PAUSE_MS_MIN = 20
/** How long a client is reported as rate-limited after exceeding the limit. */
const REPORTED_AS_LIMITED_MS = 10_000

export class PublishThrottle {
  /** True once the connection is closing: nothing is throttled any more. */
  #isStopped = false
  readonly #connection: ThrottledConnection
  readonly #allowances: PublishAllowances
  readonly #clientId: ClientId
  readonly #buckets: Buckets
  /** True if excess messages are refused instead of delayed. */
  readonly #refusesExcess: boolean
  #exceededAtMs = -Infinity
  #pause: Timer | undefined

  /** Returns undefined if no publish rate limit is configured, or the client is in-process. Keeps `current` if its limit still applies. */
  static of(connection: ThrottledConnection, current?: PublishThrottle): PublishThrottle | undefined {
    const { tenant, services, stream } = connection
    const quotas =
      tenant === undefined ? undefined : services.access.policy.rules?.tenants?.active.get(tenant)
    const allowances = services.connectLimits.allowancesFor(quotas?.publishesPerSecond)
    if (allowances === undefined || stream.isInProcess === true) return undefined
    return current !== undefined && current.#allowances === allowances
      ? current
      : new PublishThrottle(connection, allowances)
  }

  private constructor(connection: ThrottledConnection, allowances: PublishAllowances) {
    this.#allowances = allowances
    this.#connection = connection
    this.#clientId = connection.clientId ?? ''
    this.#buckets = allowances.bucketsOf(this.#clientId)
    this.#refusesExcess = connection.services.connectLimits.refusesExcess && connection.version === 5
  }

  /** True if a takeover may publish the client's backlog at once. */
  get mayFlush(): boolean {
    return this.#allowances.mayFlush(this.#clientId)
  }

  /** True if the client exceeded the limit recently. */
  get isExceeded(): boolean {
    return this.#connection.services.clock.now() - this.#exceededAtMs < REPORTED_AS_LIMITED_MS
  }

  /** True if a new message arriving now would be refused. */
  get isRefusing(): boolean {
    return this.#refusesExcess && this.#spend(0, 0) > 0
  }

  /** Applies the limit to the packet that starts with byte `first`. Returns undefined to handle it now. */
  actionFor(first: number): SinkAction | undefined {
    return first >> 4 === packetType.publish && this.#holds() ? 'retry' : undefined
  }

  /** True if a PUBLISH must wait. In that case a timer resumes reading. */
  #holds(): boolean {
    if (this.#refusesExcess) return false
    const waitMs = this.#spend(0, 0)
    if (waitMs === 0) return false
    const { stats, clock } = this.#connection.services
    stats.publishersSlowed++
    this.exceeded()
    this.#pause?.cancel()
    this.#pause = clock.schedule(Math.max(PAUSE_MS_MIN, waitMs), () => this.#connection.continueReading())
    return true
  }

  /** Charges a processed packet to the limit, if it is a PUBLISH and the limit is not refusing messages. */
  taken(first: number, byteCount: number): void {
    if (first >> 4 !== packetType.publish || this.isRefusing) return
    this.#spend(1, byteCount)
    if (this.#isStopped) this.#allowances.flushed(this.#clientId, byteCount)
  }

  /** Marks the client as rate-limited and notes it for the log. Records an event unless it was already marked. */
  exceeded(): void {
    const { clientId = '', services } = this.#connection
    const detail = `the client exceeds its publish rate limit and is ${this.#refusesExcess ? 'refused' : 'throttled'}`
    if (!this.isExceeded) services.events?.record({ kind: 'limited', clientId, detail })
    this.#exceededAtMs = services.clock.now()
    services.overRateLimit.note(clientId)
  }

  /** Ends the throttling, and leaves the buckets to the client's next connection. */
  stop(): void {
    this.#isStopped = true
    this.#pause?.cancel()
    this.#allowances.keep(this.#clientId, this.#buckets)
  }

  /** Charges both limits and returns the time in ms until neither has a deficit. */
  #spend(messages: number, bytes: number): number {
    return Math.max(this.#buckets.messages?.spend(messages) ?? 0, this.#buckets.bytes?.spend(bytes) ?? 0)
  }
}

/** Keeps the publish rate limit of a client id between its connections, so that reconnecting does not reset the limit. */
import { RecentMap } from '../../../core/collections/recent-map.ts'
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import { RateLimit } from '../../../core/rate-limit.ts'
import type { ClientLimits } from '../mqtt-options.ts'

/** A client's token buckets; undefined for a limit that is not configured. */
export interface Buckets {
  readonly messages: RateLimit | undefined
  readonly bytes: RateLimit | undefined
}

interface Allowance {
  buckets?: Buckets
  /** The time at which the rate limit would have admitted all messages that takeovers have published at once. */
  flushRepaidAtMs: number
}

export class PublishAllowances {
  readonly #clock: Clock
  readonly #limits: ClientLimits
  /** Only clients that disconnected before their buckets had refilled. */
  readonly #recent = new RecentMap<Allowance>(limits.recentClientsMin, () => ({ flushRepaidAtMs: -Infinity }))

  constructor(clock: Clock, given: ClientLimits) {
    this.#clock = clock
    this.#limits = given
  }

  /** Returns the buckets that the client's last connection left, or full ones. */
  bucketsOf(clientId: ClientId): Buckets {
    const bucket = (perSecond: number): RateLimit | undefined =>
      perSecond === 0 ? undefined : new RateLimit(this.#clock, perSecond, perSecond)
    return (
      this.#recent.peek(clientId)?.buckets ?? {
        messages: bucket(this.#limits.publishesPerSecond),
        bytes: bucket(this.#limits.publishBytesPerSecond),
      }
    )
  }

  /** Called when the client's connection closes. */
  keep(clientId: ClientId, buckets: Buckets): void {
    if (buckets.messages?.isFull === false || buckets.bytes?.isFull === false)
      this.#recent.get(clientId).buckets = buckets
  }

  /** False while an earlier takeover's backlog has not been repaid. A client could otherwise bypass the limit by taking itself over. */
  mayFlush(clientId: ClientId): boolean {
    return (this.#recent.peek(clientId)?.flushRepaidAtMs ?? -Infinity) <= this.#clock.now()
  }

  /** Charges a PUBLISH of `byteCount` bytes that was published from a backlog without waiting. */
  flushed(clientId: ClientId, byteCount: number): void {
    const { publishesPerSecond, publishBytesPerSecond } = this.#limits
    const seconds = Math.max(
      publishesPerSecond && 1 / publishesPerSecond,
      publishBytesPerSecond && byteCount / publishBytesPerSecond,
    )
    const allowance = this.#recent.get(clientId)
    allowance.flushRepaidAtMs = Math.max(allowance.flushRepaidAtMs, this.#clock.now()) + seconds * 1000
  }
}

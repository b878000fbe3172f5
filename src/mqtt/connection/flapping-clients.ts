/**
 * Temporarily bans client ids that reconnect in a tight loop, such as two devices that share an id or a client that
 * retries without backoff.
 *
 * A reconnect after a lost connection counts only within `PAUSE_MS_MIN` of the previous connect. A reconnect after
 * DISCONNECT counts only if `limits.clientConnectsPerMinute` is set.
 */
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import { RateLimit } from '../../../core/rate-limit.ts'
import { RecentMap } from '../../../core/collections/recent-map.ts'
import type { ClientLimits } from '../mqtt-options.ts'

/** After a connection that ended without DISCONNECT, a connect at least this long after the previous one is not counted as flapping. */
const PAUSE_MS_MIN = 500

interface Recent {
  /** Created on first use; most clients never need it. */
  rate: RateLimit | undefined
  connectedAtMs: number
  /** True if the last connection ended with DISCONNECT, or none has been recorded. */
  hasLeft: boolean
  bannedUntilMs: number
}

export class FlappingClients {
  readonly #clock: Clock
  readonly #holdMs: number
  readonly #countsAll: boolean
  readonly #makeRate: () => RateLimit
  readonly #recent: RecentMap<Recent>

  constructor(clock: Clock, { clientConnectsPerMinute, flappingBanMs }: ClientLimits) {
    this.#clock = clock
    this.#holdMs = flappingBanMs
    this.#countsAll = clientConnectsPerMinute > 0
    const perMinute = clientConnectsPerMinute || limits.flappingConnectsPerMinuteMax
    this.#makeRate = () => new RateLimit(clock, perMinute / 60, perMinute)
    this.#recent = new RecentMap(limits.recentClientsMin, () => {
      return { rate: undefined, connectedAtMs: 0, hasLeft: true, bannedUntilMs: 0 }
    })
  }

  isBanned(clientId: ClientId): boolean {
    return (this.#recent.peek(clientId)?.bannedUntilMs ?? 0) > this.#clock.now()
  }

  /** Records an established connection. One that exceeds the rate stays open, but its client id is banned for `flappingBanMs`. */
  connected(clientId: ClientId): void {
    const recent = this.#recent.get(clientId)
    const nowMs = Math.floor(this.#clock.now()) // V8 stores small integers without a heap allocation
    const isFine = recent.hasLeft ? !this.#countsAll : nowMs - recent.connectedAtMs >= PAUSE_MS_MIN
    recent.connectedAtMs = nowMs
    recent.hasLeft = false
    if (isFine || (recent.rate ??= this.#makeRate()).take(1)) return
    recent.bannedUntilMs = nowMs + this.#holdMs
    recent.rate = undefined
  }

  left(clientId: ClientId): void {
    const recent = this.#recent.peek(clientId)
    if (recent !== undefined) recent.hasLeft = true
  }
}

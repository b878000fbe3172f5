/**
 * Decides which requests are sent to a service that keeps failing.
 *
 * A single client can make a service time out or respond with 503, so failures count only against clients that resemble those that failed.
 * The breaker is open for everyone once the failures have come from many client ids, users and addresses, with no response in between.
 */
import { addressOf } from '../../core/address-of.ts'
import type { Clock } from '../../core/ports/clock.ts'

const FAILURES_MAX = 5
const PROBE_INTERVAL_MS = 5_000
/**
 * Probes per interval while the failures have few user names and addresses. They may come from a fleet in an outage, or from one device
 * that changes its client id. This is more than one device uses up, and leaves connections free for failing the others without delay.
 */
const SAME_ORIGIN_PROBES_MAX = 32
const REMEMBERED_VALUES_MAX = 256

export interface BreakerClient {
  readonly clientId: string | undefined
  readonly username: string | undefined
  /** The client's `address:port`. */
  readonly remote: string
}

const TRAITS = ['clientId', 'username', 'address', 'servedClientId'] as const
type Traits = Readonly<Record<(typeof TRAITS)[number], string | undefined>>

export class CircuitBreaker {
  readonly #clock: Pick<Clock, 'now'>
  /** The connections that have had a response. Their failure is evidence of an outage, however many others have failed from the start. */
  readonly #served = new WeakSet<BreakerClient>()
  /** For each trait, its values among the clients that have failed since the last response. */
  readonly #failed = new Map(TRAITS.map(trait => [trait, new Set<string | undefined>()]))
  #failureCount = 0
  /** Clients that have failed take turns separately, so that their retries cannot use up the probes of the others. */
  readonly #probes = { failed: { count: 0, untilMs: 0 }, other: { count: 0, untilMs: 0 } }

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  /** True if this client's request may be sent, either because the breaker is closed for it or as a probe. */
  admit(client: BreakerClient): boolean {
    if (this.#failureCount < FAILURES_MAX) return true
    const traits = this.#traitsOf(client)
    for (const [trait, values] of this.#failed)
      if (values.size < FAILURES_MAX && !values.has(traits[trait])) return true
    const turn = this.#failed.get('clientId')!.has(client.clientId) ? 'failed' : 'other'
    const nowMs = this.#clock.now()
    if (nowMs >= this.#probes[turn].untilMs)
      this.#probes[turn] = { count: 0, untilMs: nowMs + PROBE_INTERVAL_MS }
    const isSameOrigin = [...this.#failed].every(
      ([trait, { size }]) => trait === 'clientId' || size < FAILURES_MAX,
    )
    return ++this.#probes[turn].count <= (turn === 'other' && isSameOrigin ? SAME_ORIGIN_PROBES_MAX : 1)
  }

  noteFailure(client: BreakerClient): void {
    if (++this.#failureCount === FAILURES_MAX) {
      this.#probes.failed = { count: 1, untilMs: this.#clock.now() + PROBE_INTERVAL_MS }
      this.#probes.other.untilMs = 0
    }
    const traits = this.#traitsOf(client)
    for (const [trait, values] of this.#failed)
      if (values.size < REMEMBERED_VALUES_MAX) values.add(traits[trait])
  }

  /** Call for a response that shows that the service is running, even an invalid one. */
  noteResponse(client: BreakerClient): void {
    this.#served.add(client)
    if (this.#failureCount === 0) return
    this.#failureCount = 0
    for (const values of this.#failed.values()) values.clear()
  }

  #traitsOf(client: BreakerClient): Traits {
    const { clientId, username, remote } = client
    const servedClientId = this.#served.has(client) ? clientId : undefined
    return { clientId, username, address: addressOf(remote), servedClientId }
  }
}

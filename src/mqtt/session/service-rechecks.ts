/**
 * Asks the authorization service again about the subscriptions and wills of connected clients, once per `cacheMs`. The requests are
 * paced, so with many clients a round takes longer than that.
 */
import type { Clock } from '../../../core/ports/clock.ts'
import type { ClientConnection } from '../connection/client-connection.ts'
import { delayTargetOf } from '../delayed/delayed-ingress.ts'
import { recheckSubscriptions } from '../subscribing/subscription-recheck.ts'
import type { Session } from './session.ts'

interface Components {
  readonly connections: ReadonlySet<ClientConnection>
  onSubscriptionsChanged(session: Session): void
  discardWill(session: Session): void
}

const CHECKS_PER_SECOND = 200
const CONCURRENT_CLIENTS = 8

export class ServiceRechecks {
  readonly #clock: Clock
  readonly #components: Components
  readonly #running = new Set<ClientConnection>()
  /** The rest of the current round. */
  #round: Iterator<ClientConnection, undefined> | undefined
  /** Negative after a client with more subscriptions than were left. */
  #allowance = 0

  constructor(clock: Clock, components: Components) {
    this.#clock = clock
    this.#components = components
  }

  /** Call every second. */
  tick(): void {
    // The request of a closed connection may never be answered.
    for (const connection of this.#running)
      if (connection.state === 'closed') this.#running.delete(connection)
    this.#allowance = Math.min(this.#allowance, 0) + CHECKS_PER_SECOND
    this.#round ??= this.#components.connections.values()
    this.#continueRound()
  }

  #continueRound(): void {
    const nowMs = this.#clock.now()
    while (this.#round !== undefined && this.#allowance > 0 && this.#running.size < CONCURRENT_CLIENTS) {
      const connection = this.#round.next().value
      if (connection === undefined) this.#round = undefined
      else if (!this.#running.has(connection) && connection.state === 'connected') {
        const { session, authorization } = connection
        if (session !== undefined && authorization?.takeRecheckTurn(nowMs) === true)
          void this.#recheck(connection, session)
      }
    }
  }

  async #recheck(connection: ClientConnection, session: Session): Promise<void> {
    const { will, subscriptions } = session
    const count = subscriptions.size + (will === undefined ? 0 : 1)
    if (count === 0) return
    this.#allowance -= count
    this.#running.add(connection)
    await recheckSubscriptions(connection, session, () => this.#components.onSubscriptionsChanged(session))
    if (will !== undefined) {
      const { topic, qos, retain } = will.publication
      const request = { action: 'publish', topic: delayTargetOf(topic) ?? topic, qos, retain } as const
      const answer = await connection.authorization?.recheck(request)
      if (answer === false && connection.state === 'connected') this.#components.discardWill(session)
    }
    this.#running.delete(connection)
    this.#continueRound()
  }
}

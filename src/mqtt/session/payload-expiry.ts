/**
 * Drops expired messages with a shared payload from the queues of offline clients, so that one client that never returns does not keep the
 * payload on disk. Other messages are checked for expiry only when they are due to be sent.
 */
import { runSlice } from '../../../core/collections/run-slice.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { Session } from './session.ts'

const PASS_INTERVAL_MS = 5000
/** Sessions and messages examined by one `check`, which then takes about 10 ms. */
const STEPS_PER_CHECK = 5000

type ExpiryServices = Pick<MqttServices, 'journal' | 'timeline'>

export class PayloadExpiry {
  readonly #services: ExpiryServices
  readonly #sessions: ReadonlyMap<ClientId, Session>
  #pass: ReturnType<ExpiryServices['journal']['payloads']['expired']> | undefined
  #nextPassMs = -Infinity

  constructor(services: ExpiryServices, sessions: ReadonlyMap<ClientId, Session>) {
    this.#services = services
    this.#sessions = sessions
  }

  /** Call every second. */
  check(): void {
    const { journal, timeline } = this.#services
    const nowMs = timeline.now()
    if (nowMs < this.#nextPassMs) return
    this.#pass ??= journal.payloads.expired(nowMs)
    const hasEnded = runSlice(this.#pass, STEPS_PER_CHECK, ({ clientId, positions }) => {
      this.#drop(clientId, positions)
      return 1 + positions.length
    })
    if (!hasEnded) return
    this.#pass = undefined
    this.#nextPassMs = nowMs + PASS_INTERVAL_MS
  }

  #drop(clientId: ClientId, positions: readonly number[]): void {
    const session = this.#sessions.get(clientId)
    if (session?.isClient !== true || session.isConnected) return
    if (session.isDeparting || session.tails.length > 0) return
    for (const position of positions) {
      // A delivery that has begun must be completed [MQTT-4.3.3-7].
      if (session.queue.mayBeSent(position)) continue
      if (session.removeWaiting(position)) session.countDrop('droppedExpired')
    }
  }
}

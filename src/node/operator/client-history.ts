import { limits } from '../../../core/limits.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { ClientEvent, ClientEvents } from '../../../core/ports/operator/client-events.ts'
import type { ClientHistoryEvent, ClientHistorySource } from '../../../core/ports/operator/client-history.ts'
import type { Clock } from '../../../core/ports/clock.ts'

/**
 * Recent connection history of each client on this node, for finding out why a client disconnected.
 *
 * Events are limited per client and in total. They are kept in two generations: when the young one is full, the old one is dropped, along
 * with the clients that have no event in the young one. The per-client limit keeps one flapping client from evicting the others.
 */
export class ClientHistory implements ClientEvents, ClientHistorySource {
  readonly #clock: Pick<Clock, 'wallNow'>
  /** The young generation, by client id. Most clients have a single event, which is stored without an array. */
  #young = new Map<ClientId, ClientHistoryEvent | ClientHistoryEvent[]>()
  #old = this.#young
  /** Events in the young generation. */
  #count = 0

  constructor(clock: Pick<Clock, 'wallNow'>) {
    this.#clock = clock
  }

  record(event: ClientEvent): void {
    if ('filter' in event) return // subscriptions are not part of the history
    // A session that ends with its connection is already covered by the disconnect event.
    if (event.kind === 'session-ended' && event.why === 'connection') return
    const { clientId } = event
    const entry = { atMs: this.#clock.wallNow(), event }
    const young = this.#young.get(clientId)
    const known = young ?? this.#old.get(clientId)
    if (known === undefined) {
      this.#young.set(clientId, entry)
      this.#count++
    } else {
      const history = Array.isArray(known) ? known : [known]
      if (young !== history) this.#young.set(clientId, history)
      if (young === undefined) this.#count += history.length
      history.push(entry)
      if (history.length > limits.clientHistoryEventsPerClientMax) history.shift()
      else this.#count++
    }
    if (this.#count < limits.clientHistoryEventsMax / 2) return
    this.#old = this.#young
    this.#young = new Map()
    this.#count = 0
  }

  /** Returns the client's recent events, oldest first. */
  historyOf(clientId: ClientId): readonly ClientHistoryEvent[] {
    const history = this.#young.get(clientId) ?? this.#old.get(clientId) ?? []
    return Array.isArray(history) ? history : [history]
  }
}

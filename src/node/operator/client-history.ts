import { evictOldest } from '../../../core/collections/evict-oldest.ts'
import { limits } from '../../../core/limits.ts'
import type { ClientId } from '../../../core/ids.ts'
import type {
  ClientDisconnected,
  ClientEvent,
  ClientEvents,
  PublishDenied,
} from '../../../core/ports/operator/client-events.ts'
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
  /** Oldest first, with one entry per client id, user and cause, so that a retrying client does not evict the others. */
  readonly #refusals = new Map<string, ClientHistoryEvent>()

  constructor(clock: Pick<Clock, 'wallNow'>) {
    this.#clock = clock
  }

  record(given: ClientEvent): void {
    if ('filter' in given) return // subscriptions are not part of the history
    const event = withShortTexts(given)
    // A session that ends with its connection is already covered by the disconnect event.
    if (event.kind === 'session-ended' && event.why === 'connection') return
    const atMs = this.#clock.wallNow()
    if (event.kind === 'publish-denied') this.#recordDenial(atMs, event)
    else if (event.kind === 'refused') this.#recordRefusal(atMs, event)
    else this.#append({ atMs, event })
  }

  /** Consecutive denials share an entry, so that they do not evict the client's other events. */
  #recordDenial(atMs: number, event: PublishDenied): void {
    const last = this.historyOf(event.clientId).at(-1)
    if (last?.event.kind === event.kind) Object.assign(last, { atMs, event, count: (last.count ?? 1) + 1 })
    else this.#append({ atMs, event })
  }

  #recordRefusal(atMs: number, event: ClientDisconnected): void {
    this.#append({ atMs, event })
    const key = JSON.stringify([event.clientId, event.username, event.cause])
    const count = (this.#refusals.get(key)?.count ?? 0) + 1
    this.#refusals.delete(key)
    evictOldest(this.#refusals.set(key, { atMs, event, count }), limits.listedRefusalsMax)
  }

  #append(entry: ClientHistoryEvent): void {
    const { clientId } = entry.event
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

  refusals(): readonly ClientHistoryEvent[] {
    return [...this.#refusals.values()].slice(-limits.listedRefusalsMax)
  }
}

/** A client chooses its names and topics, and each can take 64 KiB. */
function withShortTexts<Event extends ClientEvent>(event: Event): Event {
  const lengthMax = limits.clientHistoryTextLengthMax
  let result = event
  for (const field in event) {
    const value = event[field]
    // Copies the characters, because a slice would keep the whole text in memory.
    if (typeof value === 'string' && value.length > lengthMax)
      result = { ...result, [field]: Buffer.from(`${value.slice(0, lengthMax)}…`).toString() }
  }
  return result
}

/**
 * Indexes one peer's outbox by publisher, so that a migrating publisher's pending forwards can be found.
 *
 * Records with an empty `publisher` are omitted. The forwarder leaves it empty for shared subscriptions, which are unordered. Invariant:
 * any other publisher has an entry exactly while the outbox holds a record that names it.
 */
import type { ClientId } from '../../core/ids.ts'
import type { MessageId } from '../../core/publication.ts'

interface Entries {
  readonly positions: Set<number>
  lastId: MessageId | undefined
}

export class OutboxPublishers {
  readonly #entries = new Map<ClientId, Entries>()

  add(publisher: ClientId, position: number, id: MessageId | undefined): void {
    if (publisher === '') return
    const entries = this.#entries.get(publisher)
    if (entries === undefined) {
      this.#entries.set(publisher, { positions: new Set([position]), lastId: id })
    } else {
      entries.positions.add(position)
      entries.lastId = id
    }
  }

  remove(publisher: ClientId, position: number): void {
    const positions = this.#entries.get(publisher)?.positions
    if (positions?.delete(position) === true && positions.size === 0) this.#entries.delete(publisher)
  }

  has(publisher: ClientId): boolean {
    return this.#entries.has(publisher)
  }

  /** Returns the publisher of the record at this position, which may be empty. Slow. */
  at(position: number): ClientId {
    return [...this.#entries].find(([, { positions }]) => positions.has(position))?.[0] ?? ''
  }

  /** Returns the id last added for the publisher; undefined once the outbox holds none of its publications. */
  lastIdOf(publisher: ClientId): MessageId | undefined {
    return this.#entries.get(publisher)?.lastId
  }

  /** Returns the outbox positions of the publisher's publications, in order. */
  positionsOf(publisher: ClientId): ReadonlySet<number> {
    return this.#entries.get(publisher)?.positions ?? new Set()
  }
}

import type { CoordinationEvent } from '../../core/ports/coordination-store.ts'
import { partitionPoint } from './partition-point.ts'

/** A watch event. A put carries the `isVolatile` flag of its operation. */
export type StateEvent = CoordinationEvent & { readonly isVolatile?: boolean }

export interface RevisionEvents {
  readonly revision: number
  readonly events: readonly StateEvent[]
}

/** Past transactions, newest last, for lagging watchers. Bounded: the oldest are compacted away. */
export class EventHistory {
  readonly #eventsMax: number
  /** Transactions in revision order, one per revision. Entries before index `#first` are compacted. */
  #transactions: RevisionEvents[] = []
  #first = 0
  #eventCount = 0
  #compactedRevision: number

  /** The history starts after `revision` and keeps at most `eventsMax` events. */
  constructor(revision: number, eventsMax: number) {
    this.#compactedRevision = revision
    this.#eventsMax = eventsMax
  }

  append(transaction: RevisionEvents): void {
    this.#transactions.push(transaction)
    this.#eventCount += transaction.events.length
    while (this.#eventCount > this.#eventsMax) this.#compactOldest()
  }

  /** Transactions with `after` < revision ≤ `upTo`, in order; undefined when some of them were compacted. */
  between(after: number, upTo: number): readonly RevisionEvents[] | undefined {
    if (after < this.#compactedRevision) return undefined
    return this.#transactions.slice(this.#indexAfter(after), this.#indexAfter(upTo))
  }

  /** Discards the transactions before `revision`. */
  compact(revision: number): void {
    while (this.#eventCount > 0 && (this.#transactions[this.#first] as RevisionEvents).revision < revision) {
      this.#compactOldest()
    }
    this.#compactedRevision = Math.max(this.#compactedRevision, revision - 1)
  }

  #indexAfter(revision: number): number {
    const all = this.#transactions
    return partitionPoint(this.#first, all.length, at => (all[at] as RevisionEvents).revision <= revision)
  }

  #compactOldest(): void {
    const oldest = this.#transactions[this.#first] as RevisionEvents
    this.#compactedRevision = oldest.revision
    this.#eventCount -= oldest.events.length
    this.#first++
    if (this.#first * 2 > this.#transactions.length) {
      this.#transactions = this.#transactions.slice(this.#first)
      this.#first = 0
    }
  }
}

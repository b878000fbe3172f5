/**
 * Wraps a coordination store to detect revision regressions. Revisions only increase, so a response below the revision
 * known when the call started means the store was restored or emptied.
 *
 * Calls and responses are unchanged. Invariant: the listener is notified before the caller gets the response that
 * reveals the regression.
 */
import type {
  CoordinationLease,
  CoordinationOutcome,
  CoordinationStore,
  CoordinationStoreStatus,
  CoordinationTransaction,
  CoordinationTransactionResult,
  CoordinationWatch,
  CoordinationWatcher,
} from '../../core/ports/coordination-store.ts'

export class ObservedStore implements CoordinationStore {
  readonly #store: CoordinationStore
  #onRegressed: () => void = () => undefined
  #revision = 0
  /** Number of regressions. If it changes during a call, the response may come from the old store, so its revision is ignored. */
  #regressions = 0

  constructor(store: CoordinationStore) {
    this.#store = store
  }

  /** Sets the only listener for revision regressions. */
  onRegressed(listener: () => void): void {
    this.#onRegressed = listener
  }

  /** The highest revision seen since the last regression. */
  get revision(): number {
    return this.#revision
  }

  get(key: string): ReturnType<CoordinationStore['get']> {
    return this.#observe(this.#store.get(key))
  }

  range(prefix: string, pageEntries?: number): ReturnType<CoordinationStore['range']> {
    return this.#observe(this.#store.range(prefix, pageEntries))
  }

  async transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    const before = this.#revision
    const falls = this.#regressions
    const outcome = await this.#store.transact(transaction)
    if (outcome.outcome === 'done') this.#note(outcome.result.revision, before, falls)
    return outcome
  }

  transactAtOnce(transaction: CoordinationTransaction): CoordinationTransactionResult | undefined {
    const before = this.#revision
    const result = this.#store.transactAtOnce?.(transaction)
    if (result !== undefined) this.#note(result.revision, before, this.#regressions)
    return result
  }

  grantLease(ttlMs: number): Promise<CoordinationLease> {
    return this.#store.grantLease(ttlMs)
  }

  keepAlive(leaseId: string): Promise<'alive' | 'expired'> {
    return this.#store.keepAlive(leaseId)
  }

  revokeLease(leaseId: string): Promise<void> {
    return this.#store.revokeLease(leaseId)
  }

  /** Watches may lag behind calls, so their revisions are not checked. */
  watch(prefix: string, watcher: CoordinationWatcher): CoordinationWatch {
    return this.#store.watch(prefix, watcher)
  }

  compact(revision: number): Promise<void> {
    return this.#store.compact(revision)
  }

  status(): Promise<CoordinationStoreStatus> {
    return this.#store.status()
  }

  close(): Promise<void> {
    return this.#store.close()
  }

  async #observe<T extends { readonly revision: number }>(call: Promise<T>): Promise<T> {
    const before = this.#revision
    const falls = this.#regressions
    const answer = await call
    this.#note(answer.revision, before, falls)
    return answer
  }

  #note(revision: number, before: number, falls: number): void {
    if (falls !== this.#regressions) return
    if (revision >= before) {
      this.#revision = Math.max(this.#revision, revision)
      return
    }
    this.#regressions++
    this.#revision = revision
    this.#onRegressed()
  }
}

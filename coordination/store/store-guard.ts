import { errorMessage, GrapevineError } from '../../core/errors.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Clock } from '../../core/ports/clock.ts'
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
import { PersistentRefusal } from './standing-refusal.ts'
import { StoreBreaker } from './store-breaker.ts'
import { StoreRefusal } from './store-refusal.ts'
import { StoreStats, type StoreCall } from './store-stats.ts'

/**
 * Wraps a coordination store with metrics and a circuit breaker: after repeated failures, reads and writes fail fast as
 * unavailable until the store recovers. Lease calls, watches, `status` and `transactAtOnce` bypass the breaker; a successful
 * lease call signals that it is time to retry. A refusal does not count against the breaker; `refusal` tracks persistent ones.
 *
 * It never retries a call or changes a response. Closing it closes the wrapped store.
 */
export class StoreGuard implements CoordinationStore {
  readonly stats: StoreStats
  readonly breaker: StoreBreaker
  /** Tracks persistent refusals. `close` stops its probing; to leave the wrapped store open, call `refusal.close` instead. */
  readonly refusal: PersistentRefusal
  readonly #store: CoordinationStore
  readonly #clock: Clock

  /** `sessionsPrefix` is the key prefix of session records, which are counted separately. */
  constructor(store: CoordinationStore, ports: BasePorts, sessionsPrefix: string) {
    this.#store = store
    this.#clock = ports.clock
    this.stats = new StoreStats(sessionsPrefix)
    this.breaker = new StoreBreaker(ports)
    this.refusal = new PersistentRefusal(ports, () => this.transact(writeThatNeverHappens(sessionsPrefix)))
  }

  get(key: string): ReturnType<CoordinationStore['get']> {
    return this.#guarded('get', () => this.#store.get(key))
  }

  range(prefix: string, pageEntries?: number): ReturnType<CoordinationStore['range']> {
    return this.#guarded('range', () => this.#store.range(prefix, pageEntries))
  }

  async transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    const reason = this.breaker.refusal()
    if (reason !== undefined) {
      this.stats.failures.held++
      return { outcome: 'unavailable', reason }
    }
    const outcome = await this.#measured('transact', () => this.#store.transact(transaction))
    if (outcome.outcome === 'done') {
      this.stats.written(transaction, outcome.result)
      this.breaker.succeeded()
    } else if (outcome.isRefusal === true) {
      this.stats.failures.refused++
      this.breaker.succeeded()
    } else {
      this.stats.failures[outcome.outcome]++
      this.breaker.failed(outcome.reason)
    }
    if (outcome.outcome !== 'done' && outcome.isStanding === true) this.refusal.met(outcome.reason)
    return outcome
  }

  transactAtOnce(transaction: CoordinationTransaction): CoordinationTransactionResult | undefined {
    const result = this.#store.transactAtOnce?.(transaction)
    if (result === undefined) return undefined
    this.stats.latency.transact.add(0)
    this.stats.written(transaction, result)
    return result
  }

  grantLease(ttlMs: number): Promise<CoordinationLease> {
    return this.#passed('grantLease', () => this.#store.grantLease(ttlMs))
  }

  keepAlive(leaseId: string): Promise<'alive' | 'expired'> {
    return this.#passed('keepAlive', () => this.#store.keepAlive(leaseId))
  }

  revokeLease(leaseId: string): Promise<void> {
    return this.#passed('revokeLease', () => this.#store.revokeLease(leaseId))
  }

  watch(prefix: string, watcher: CoordinationWatcher): CoordinationWatch {
    let isFirst = true
    return this.#store.watch(prefix, {
      onEvents: (events, revision) => watcher.onEvents(events, revision),
      onReset: (entries, revision) => {
        if (!isFirst) this.stats.watchResets++
        isFirst = false
        watcher.onReset(entries, revision)
      },
    })
  }

  compact(revision: number): Promise<void> {
    return this.#guarded('compact', () => this.#store.compact(revision))
  }

  /** Bypasses the breaker: a single etcd member answers locally, which says nothing about the cluster. */
  async status(): Promise<CoordinationStoreStatus> {
    try {
      return await this.#measured('status', () => this.#store.status())
    } catch (error) {
      this.stats.failures.unavailable++
      throw error
    }
  }

  close(): Promise<void> {
    this.refusal.close()
    return this.#store.close()
  }

  async #guarded<T>(call: StoreCall, run: () => Promise<T>): Promise<T> {
    const reason = this.breaker.refusal()
    if (reason !== undefined) {
      this.stats.failures.held++
      throw new GrapevineError('COORDINATION_UNAVAILABLE', reason)
    }
    try {
      const answer = await this.#measured(call, run)
      this.breaker.succeeded()
      return answer
    } catch (error) {
      if (this.#isFailure(call, error)) this.breaker.failed(errorMessage(error))
      else this.breaker.succeeded()
      throw error
    }
  }

  async #passed<T>(call: StoreCall, run: () => Promise<T>): Promise<T> {
    try {
      const answer = await this.#measured(call, run)
      this.breaker.reached()
      return answer
    } catch (error) {
      if (this.#isFailure(call, error)) this.breaker.missed(errorMessage(error))
      else this.breaker.reached()
      throw error
    }
  }

  /** Records a call's error and returns true if it counts against the breaker. A refusal does not, and COORDINATION_CLOSED is ignored. */
  #isFailure(call: StoreCall, error: unknown): boolean {
    if (error instanceof GrapevineError && error.code === 'COORDINATION_CLOSED') return false
    const isRefusal = error instanceof StoreRefusal
    // A denied compaction is not a persistent refusal: an etcd user without that permission can still serve clients.
    if (isRefusal && error.isStanding && call !== 'compact') this.refusal.met(error.message)
    this.stats.failures[isRefusal ? 'refused' : 'unavailable']++
    return !isRefusal
  }

  async #measured<T>(call: StoreCall, run: () => Promise<T>): Promise<T> {
    const startMs = this.#clock.now()
    try {
      return await run()
    } finally {
      this.stats.latency[call].add(this.#clock.now() - startMs)
    }
  }
}

/** A probe whose comparison never holds. A store that refuses writes still refuses it. */
function writeThatNeverHappens(key: string): CoordinationTransaction {
  return {
    compare: [{ key, target: 'createRevision', is: 'less', revision: 0 }],
    success: [{ type: 'put', key, value: new Uint8Array() }],
    failure: [],
  }
}

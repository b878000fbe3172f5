import type {
  CoordinationOperation,
  CoordinationTransaction,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import { LatencyHistogram, STORE_CALL_BOUNDS } from '../../core/latency-histogram.ts'

export const storeCalls = [
  'get',
  'range',
  'transact',
  'grantLease',
  'keepAlive',
  'revokeLease',
  'compact',
  'status',
] as const
export type StoreCall = (typeof storeCalls)[number]

/**
 * `held`: the circuit breaker rejected the call. `refused`: the store or its client rejected the call, e.g. for lack of space or
 * permission. `unknown`: a transaction failed in another way and may have been applied. `unavailable`: other failures, such as a read
 * that timed out, and every failed `status` call.
 */
export const storeFailures = ['unavailable', 'unknown', 'refused', 'held'] as const
export type StoreFailure = (typeof storeFailures)[number]

/** Latencies, failures and write volume of coordination store calls since startup. */
export class StoreStats {
  readonly latency = byKey(storeCalls, () => new LatencyHistogram(STORE_CALL_BOUNDS))
  readonly failures: Record<StoreFailure, number> = byKey(storeFailures, () => 0)
  watchResets = 0
  puts = 0
  deletes = 0
  putBytes = 0
  sessionPuts = 0
  sessionPutBytes = 0
  readonly #sessionsPrefix: string

  /** `sessionsPrefix` is the key prefix of session records. */
  constructor(sessionsPrefix: string) {
    this.#sessionsPrefix = sessionsPrefix
  }

  /** Counts what a transaction wrote. */
  written(transaction: CoordinationTransaction, result: CoordinationTransactionResult): void {
    const operations = result.succeeded ? transaction.success : transaction.failure
    for (let i = 0; i < operations.length; i++) {
      const operation = operations[i] as CoordinationOperation
      const outcome = result.results[i]
      if (operation.type === 'put') this.#put(operation.key, operation.value)
      else if (outcome?.type === 'delete') this.deletes += outcome.deleted
      else if (operation.type === 'transaction' && outcome?.type === 'transaction') {
        this.written(operation.transaction, outcome.result)
      }
    }
  }

  #put(key: string, value: Uint8Array): void {
    const bytes = Buffer.byteLength(key) + value.byteLength
    this.puts++
    this.putBytes += bytes
    if (!key.startsWith(this.#sessionsPrefix)) return
    this.sessionPuts++
    this.sessionPutBytes += bytes
  }
}

function byKey<K extends string, V>(keys: readonly K[], make: () => V): Record<K, V> {
  return Object.fromEntries(keys.map(key => [key, make()])) as Record<K, V>
}

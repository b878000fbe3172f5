/**
 * Batches operations on many clients' session records into one store transaction (PROTOCOL 4.1).
 *
 * Each operation is a nested transaction with its own comparisons, so it fails independently; the outer transaction
 * compares this node's member key. When idle, a batch is sent at the end of the tick; under load, operations accumulate
 * behind the batches in flight, and linger briefly while several sessions are migrating.
 * Invariants: operations for one client id run sequentially in submission order, and no
 * batch exceeds the store's size limits or writes a key twice.
 */
import type { ClientId } from '../../core/ids.ts'
import { oncePerTurn } from '../../core/once-per-turn.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type {
  CoordinationOutcome,
  CoordinationStore,
  CoordinationTransaction,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import { countWrites, type ClaimStats } from './claim-stats.ts'
import { isPresent } from '../store/store-calls.ts'

/**
 * Outcome of one operation. `done`: the batch was applied; the result is the nested transaction's. `suspended`: not
 * applied, because this node's member key is missing. `unknown`: it may have been applied, or may still be.
 * `unavailable`: definitely not applied.
 */
export type BatchedOutcome =
  | { readonly outcome: 'done'; readonly result: CoordinationTransactionResult }
  | { readonly outcome: 'suspended' | 'unknown' | 'unavailable' }

interface Operation {
  readonly clientId: ClientId
  readonly write: () => CoordinationTransaction | undefined
  /** Deadline for sending the operation, by `Clock.now`. */
  readonly endMs: number
  readonly settle: (outcome: BatchedOutcome) => void
}

interface BatchEntry {
  readonly operation: Operation
  readonly transaction: CoordinationTransaction
}

/** Maximum operations per batch. etcd allows 128, but also counts the operations of the largest nested transaction. */
export const OPERATIONS_MAX = 120
const BYTES_MAX = 512 * 1024
/** Enough to keep the store busy while this node processes earlier responses. */
export const BATCHES_IN_FLIGHT_MAX = 8
/** While a batch is in flight or the batcher lingers, another is sent only once this many operations are waiting. */
const EXTRA_BATCH_MIN = 40
/** Linger after a response, per concurrent operation beyond the first. A client that reconnects alone never waits. */
const LINGER_MS_PER_OPERATION = 8
/** A takeover needs two batches, so it lingers for at most twice this time. */
const LINGER_MS_MAX = 30
/** How long `noteTakeover` and `noteOffer` stay in effect. */
const MIGRATION_WINDOW_MS = 250

export class ClaimBatcher {
  readonly #store: CoordinationStore
  readonly #clock: Clock
  readonly #memberKey: () => string
  readonly #stats: ClaimStats
  #waiting: Operation[] = []
  /** Client ids with an operation in flight. */
  readonly #busy = new Set<ClientId>()
  #inFlight = 0
  readonly #scheduleFlush: () => void
  #linger: Timer | undefined
  #takeoversUntilMs = -Infinity
  #offersUntilMs = -Infinity

  /** `memberKey` returns this node's current member key and is called when a batch is sent. */
  constructor(
    { store, clock }: { store: CoordinationStore; clock: Clock },
    memberKey: () => string,
    stats: ClaimStats,
  ) {
    this.#store = store
    this.#clock = clock
    this.#scheduleFlush = oncePerTurn(clock, () => this.#flush())
    this.#memberKey = memberKey
    this.#stats = stats
  }

  /**
   * Batches the transaction that `write` returns, which must write only this client id's keys. `write` is called at
   * send time, possibly more than once, to keep queued entries small. The outcome is `unavailable` if `write` returns
   * undefined or `endMs` passes first. Never rejects. The caller bounds the number of pending operations.
   */
  submit(
    clientId: ClientId,
    write: () => CoordinationTransaction | undefined,
    endMs: number,
  ): Promise<BatchedOutcome> {
    return new Promise(settle => {
      this.#waiting.push({ clientId, write, endMs, settle })
      this.#scheduleFlush()
    })
  }

  /**
   * Call when a client's session is requested from another node. Migrations that share a batch also share the socket writes, journal
   * commits and route announcements of all their later steps, which cost far more than the claim.
   */
  noteTakeover(): void {
    this.#takeoversUntilMs = this.#clock.now() + MIGRATION_WINDOW_MS
  }

  /** Call when an offered session is requested. A drain or failover limits its offers in flight, so lingering would prolong it. */
  noteOffer(): void {
    this.#offersUntilMs = this.#clock.now() + MIGRATION_WINDOW_MS
  }

  #startLinger(concurrent: number): void {
    this.#linger?.cancel()
    this.#linger = undefined
    const nowMs = this.#clock.now()
    if (nowMs >= this.#takeoversUntilMs || nowMs < this.#offersUntilMs) return
    if (concurrent < 2 || concurrent >= EXTRA_BATCH_MIN) return
    const lingerMs = Math.min(LINGER_MS_MAX, (concurrent - 1) * LINGER_MS_PER_OPERATION)
    this.#linger = this.#clock.schedule(lingerMs, () => {
      this.#linger = undefined
      this.#scheduleFlush()
    })
  }

  #flush(): void {
    while (this.#maySend()) {
      const batch = this.#take()
      if (batch.length === 0) return
      void this.#send(batch)
    }
  }

  #maySend(): boolean {
    const batchMin = this.#inFlight === 0 && this.#linger === undefined ? 1 : EXTRA_BATCH_MIN
    return this.#waiting.length >= batchMin && this.#inFlight < BATCHES_IN_FLIGHT_MAX
  }

  /** Dequeues the next batch. Skips client ids with an operation in flight, and fails expired operations. */
  #take(): BatchEntry[] {
    const nowMs = this.#clock.now()
    const batch: BatchEntry[] = []
    const deferred: Operation[] = []
    let bytes = 0
    let taken = 0
    let isFull = false
    for (const operation of this.#waiting) {
      isFull = batch.length === OPERATIONS_MAX
      if (isFull) break
      if (this.#busy.has(operation.clientId)) {
        deferred.push(operation)
        taken++
        continue
      }
      const transaction = operation.endMs < nowMs ? undefined : operation.write()
      if (transaction === undefined) {
        operation.settle({ outcome: 'unavailable' })
        taken++
        continue
      }
      bytes += requestBytes(transaction)
      isFull = batch.length > 0 && bytes > BYTES_MAX
      if (isFull) break
      this.#busy.add(operation.clientId)
      batch.push({ operation, transaction })
      taken++
    }
    if (isFull) this.#stats.fullBatches++
    this.#waiting.splice(0, taken, ...deferred)
    return batch
  }

  async #send(batch: readonly BatchEntry[]): Promise<void> {
    this.#inFlight++
    this.#stats.batches++
    this.#stats.batchedOperations += batch.length
    const outcome = await this.#store.transact({
      compare: [isPresent(this.#memberKey())],
      success: batch.map(({ transaction }) => ({ type: 'transaction', transaction })),
      failure: [],
    })
    this.#inFlight--
    this.#startLinger(this.#busy.size + this.#waiting.length)
    if (outcome.outcome === 'unknown') this.#stats.unknownBatches++
    batch.forEach(({ operation, transaction }, index) => {
      this.#busy.delete(operation.clientId)
      const own = outcomeOf(outcome, index)
      if (own.outcome === 'done' && own.result.succeeded) countWrites(this.#stats, transaction.success)
      operation.settle(own)
    })
    if (this.#waiting.length > 0) this.#scheduleFlush()
  }
}

function outcomeOf(outcome: CoordinationOutcome, index: number): BatchedOutcome {
  if (outcome.outcome !== 'done') return { outcome: outcome.outcome }
  if (!outcome.result.succeeded) return { outcome: 'suspended' }
  const nested = outcome.result.results[index]
  if (nested?.type !== 'transaction') throw new Error('the batch response has fewer results than operations')
  return { outcome: 'done', result: nested.result }
}

/** Upper bound of a transaction's encoded size: three bytes per UTF-16 unit of each key, plus values and framing. */
function requestBytes({ compare, success, failure }: CoordinationTransaction): number {
  let bytes = 16
  for (const { key } of compare) bytes += 3 * key.length + 24
  for (const branch of [success, failure]) {
    for (const operation of branch) {
      if (operation.type === 'transaction')
        throw new Error('a batched operation must not contain nested transactions')
      bytes += 3 * operation.key.length + 24
      if (operation.type === 'put') bytes += operation.value.length
    }
  }
  return bytes
}

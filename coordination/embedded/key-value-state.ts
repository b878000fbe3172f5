import { limits } from '../../core/limits.ts'
import type {
  CoordinationCompare,
  CoordinationEntry,
  CoordinationOperation,
  CoordinationOperationResult,
  CoordinationTransaction,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import { transactionFault } from '../store/transaction-rules.ts'
import { EventHistory, type RevisionEvents, type StateEvent } from './event-history.ts'
import { LeaseTable } from './lease-table.ts'
import { SortedKeys } from './sorted-keys.ts'

const NONE: readonly Plan[] = []
const PUT: CoordinationOperationResult = { type: 'put' }

/** An entry as held in memory. Every session has one, so the value is kept as a string, which takes less memory than a byte array. */
interface KeptEntry extends Omit<CoordinationEntry, 'key' | 'value'> {
  /** The value's bytes as a Latin-1 string, one character per byte. */
  readonly value: string
}

type PutOperation = Extract<CoordinationOperation, { type: 'put' }>

/** The branches a transaction takes, decided before anything is written. */
interface Plan {
  readonly succeeded: boolean
  readonly operations: readonly CoordinationOperation[]
  /** Plans of the nested transactions among `operations`, in order. */
  readonly nested: readonly Plan[]
}

/**
 * etcd's key space as a synchronous state machine: revisions, nested compare transactions, leases and history. The
 * embedded and simulated stores add time, durability and a network on top.
 *
 * It has no clock and no callbacks. Invariant: every transaction, expiry or revocation that writes increments the
 * revision by one, and all its keys carry that revision. Comparisons, including nested ones, see the state before the
 * transaction; gets see its writes so far.
 */
export class KeyValueState {
  readonly #entries = new Map<string, KeptEntry>()
  readonly #keys = new SortedKeys()
  readonly #leases = new LeaseTable()
  readonly #history: EventHistory
  #revision: number
  #sizeBytes = 0

  /** `entries` are the initial, unleased entries. `revision` is the initial revision, at least as high as theirs. */
  constructor(
    entries: Iterable<CoordinationEntry> = [],
    revision = 1,
    historyEventsMax: number = limits.coordinationHistoryEventsMax,
  ) {
    this.#revision = revision
    this.#history = new EventHistory(revision, historyEventsMax)
    for (const entry of entries) {
      const kept = keptOf(entry)
      this.#entries.set(entry.key, kept)
      this.#keys.add(entry.key)
      this.#sizeBytes += bytesOf(entry.key, kept)
    }
  }

  get revision(): number {
    return this.#revision
  }

  get sizeBytes(): number {
    return this.#sizeBytes
  }

  get(key: string): CoordinationEntry | undefined {
    const kept = this.#entries.get(key)
    return kept && { ...kept, key, value: new Uint8Array(Buffer.from(kept.value, 'latin1')) }
  }

  /** Entries whose key starts with `prefix`, in the order of their UTF-8 bytes. */
  range(prefix: string): readonly CoordinationEntry[] {
    return Array.from(this.#keys.withPrefix(prefix), key => this.get(key) as CoordinationEntry)
  }

  /** Applies the transaction, or returns the reason it is refused. */
  transact(
    transaction: CoordinationTransaction,
  ): CoordinationTransactionResult | { readonly refused: string } {
    const fault = transactionFault(transaction)
    if (fault !== undefined) return { refused: fault }
    const plan = this.#plan(transaction)
    const leaseFault = this.#leaseFault(plan)
    if (leaseFault !== undefined) return { refused: leaseFault }
    const events: StateEvent[] = []
    const nested: { revision: number }[] = []
    const results = this.#execute(plan, events, nested)
    this.#endTransaction(events)
    for (const inner of nested) inner.revision = this.#revision
    return { succeeded: plan.succeeded, revision: this.#revision, results }
  }

  grantLease(leaseId: string, ttlMs: number, nowMs: number): void {
    this.#leases.grant(leaseId, ttlMs, nowMs)
  }

  /** Restarts the lease's TTL. Returns false for an unknown lease; an overdue one is alive until `expireLeases`. */
  keepAlive(leaseId: string, nowMs: number): boolean {
    return this.#leases.extend(leaseId, nowMs)
  }

  /** Deletes the lease and its keys in one revision. Unknown leases are ignored. */
  revokeLease(leaseId: string): void {
    const events: StateEvent[] = []
    for (const key of this.#leases.remove(leaseId)) this.#delete(key, events)
    this.#endTransaction(events)
  }

  /** Revokes every lease whose TTL has elapsed. */
  expireLeases(nowMs: number): void {
    for (const leaseId of this.#leases.expired(nowMs)) this.revokeLease(leaseId)
  }

  /** When the next lease expires; undefined if there is none. */
  get nextExpiryMs(): number | undefined {
    return this.#leases.nextDeadlineMs
  }

  /** Returns the changes with `after` < revision ≤ `upTo`, or undefined if that history was compacted. */
  changesBetween(after: number, upTo: number): readonly RevisionEvents[] | undefined {
    return this.#history.between(after, upTo)
  }

  /** Discards the history before `revision`, or returns the reason it cannot. Idempotent. */
  compact(revision: number): { readonly refused: string } | undefined {
    if (revision > this.#revision) {
      return { refused: `revision ${revision} is in the future: the store is at ${this.#revision}` }
    }
    this.#history.compact(revision)
    return undefined
  }

  #plan(transaction: CoordinationTransaction): Plan {
    const succeeded = transaction.compare.every(compare => this.#holds(compare))
    const operations = succeeded ? transaction.success : transaction.failure
    let nested: Plan[] | undefined
    for (const operation of operations) {
      if (operation.type === 'transaction') (nested ??= []).push(this.#plan(operation.transaction))
    }
    return { succeeded, operations, nested: nested ?? NONE }
  }

  #holds({ key, target, is, revision }: CoordinationCompare): boolean {
    const actual = this.#entries.get(key)?.[target] ?? 0
    switch (is) {
      case 'equal':
        return actual === revision
      case 'notEqual':
        return actual !== revision
      case 'greater':
        return actual > revision
      case 'less':
        return actual < revision
    }
  }

  #leaseFault(plan: Plan): string | undefined {
    for (const operation of plan.operations) {
      if (operation.type !== 'put' || operation.leaseId === undefined) continue
      if (!this.#leases.has(operation.leaseId)) return `lease ${operation.leaseId} not found`
    }
    for (const inner of plan.nested) {
      const fault = this.#leaseFault(inner)
      if (fault !== undefined) return fault
    }
    return undefined
  }

  /** Runs the plan. Nested results are collected in `transactions`, because their revision is known only at the end. */
  #execute(
    plan: Plan,
    events: StateEvent[],
    transactions: { revision: number }[],
  ): CoordinationOperationResult[] {
    let nested = 0
    return plan.operations.map(operation => {
      switch (operation.type) {
        case 'put':
          this.#put(operation, events)
          return PUT
        case 'delete':
          return { type: 'delete', deleted: this.#delete(operation.key, events) }
        case 'get':
          return { type: 'get', entry: this.get(operation.key) }
        case 'transaction': {
          const inner = plan.nested[nested++] as Plan
          const results = this.#execute(inner, events, transactions)
          const result = { succeeded: inner.succeeded, revision: 0, results }
          transactions.push(result)
          return { type: 'transaction', result }
        }
      }
    })
  }

  #put({ key, value, leaseId, isVolatile = false }: PutOperation, events: StateEvent[]): void {
    const before = this.#entries.get(key)
    if (before === undefined) this.#keys.add(key)
    else if (before.leaseId !== '0') this.#leases.unbind(before.leaseId, key)
    if (leaseId !== undefined) this.#leases.bind(leaseId, key)
    const modRevision = this.#revision + 1
    const createRevision = before?.createRevision ?? modRevision
    const entry = { key, value, createRevision, modRevision, leaseId: leaseId ?? '0' }
    const kept = keptOf(entry)
    this.#entries.set(key, kept)
    this.#sizeBytes += bytesOf(key, kept) - (before === undefined ? 0 : bytesOf(key, before))
    events.push(isVolatile ? { type: 'put', entry, isVolatile } : { type: 'put', entry })
  }

  #delete(key: string, events: StateEvent[]): number {
    const before = this.#entries.get(key)
    if (before === undefined) return 0
    if (before.leaseId !== '0') this.#leases.unbind(before.leaseId, key)
    this.#entries.delete(key)
    this.#sizeBytes -= bytesOf(key, before)
    this.#keys.delete(key)
    events.push({ type: 'delete', key, revision: this.#revision + 1 })
    return 1
  }

  #endTransaction(events: readonly StateEvent[]): void {
    if (events.length === 0) return
    this.#revision++
    this.#history.append({ revision: this.#revision, events })
  }
}

function keptOf({ value, createRevision, modRevision, leaseId }: CoordinationEntry): KeptEntry {
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength)
  return { value: bytes.toString('latin1'), createRevision, modRevision, leaseId }
}

function bytesOf(key: string, { value }: KeptEntry): number {
  return Buffer.byteLength(key) + value.length
}

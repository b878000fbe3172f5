/** A key with its etcd-style metadata. Revisions are positive integers that increase with every transaction that changes a key. */
export interface CoordinationEntry {
  readonly key: string
  readonly value: Uint8Array
  readonly createRevision: number
  readonly modRevision: number
  /** The string `'0'` if the key has no lease. */
  readonly leaseId: string
}

/** Compares a key's revision with a number. An absent key has createRevision and modRevision 0. */
export interface CoordinationCompare {
  readonly key: string
  readonly target: 'createRevision' | 'modRevision'
  readonly is: 'equal' | 'greater' | 'less' | 'notEqual'
  readonly revision: number
}

export type CoordinationOperation =
  | {
      readonly type: 'put'
      readonly key: string
      readonly value: Uint8Array
      readonly leaseId?: string
      /**
       * Hint that the key is meaningless once the writing process exits. The embedded store does not persist such a
       * key, even if another process hosts the store; etcd ignores the hint.
       */
      readonly isVolatile?: boolean
    }
  | { readonly type: 'delete'; readonly key: string }
  | { readonly type: 'get'; readonly key: string }
  | { readonly type: 'transaction'; readonly transaction: CoordinationTransaction }

/**
 * Atomically runs the `success` operations in order if all comparisons hold, otherwise the `failure` operations. A key
 * may be put or deleted at most once among operations that can run together. Transactions nest one level deep. The longest
 * outer list (`compare` included) + the longest inner list ≤ limits.coordinationTransactionOpsMax.
 */
export interface CoordinationTransaction {
  readonly compare: readonly CoordinationCompare[]
  readonly success: readonly CoordinationOperation[]
  readonly failure: readonly CoordinationOperation[]
}

export type CoordinationOperationResult =
  | { readonly type: 'put' }
  | { readonly type: 'delete'; readonly deleted: number }
  | { readonly type: 'get'; readonly entry: CoordinationEntry | undefined }
  | { readonly type: 'transaction'; readonly result: CoordinationTransactionResult }

export interface CoordinationTransactionResult {
  readonly succeeded: boolean
  /** Store revision after the transaction, which is also the revision of every key it wrote. */
  readonly revision: number
  /** One per operation of the branch taken. */
  readonly results: readonly CoordinationOperationResult[]
}

/**
 * The outcome of a write. `unknown`: it may have been applied or may still be (timeout, connection lost); read back and
 * compare a nonce to find out. `unavailable`: it was definitely not applied.
 */
export type CoordinationOutcome =
  | { readonly outcome: 'done'; readonly result: CoordinationTransactionResult }
  | {
      readonly outcome: 'unknown' | 'unavailable'
      readonly reason: string
      /**
       * True if the request was rejected (out of space, unknown lease, too many operations), as opposed to the store being unreachable.
       * The outcome can still be `unknown`, because etcd may apply a write as it runs out of space.
       */
      readonly isRefusal?: boolean
      /** True for an etcd fault that affects other requests too, and lasts until an operator intervenes (no permission, out of space). */
      readonly isStanding?: boolean
    }

export type CoordinationEvent =
  | { readonly type: 'put'; readonly entry: CoordinationEntry }
  | { readonly type: 'delete'; readonly key: string; readonly revision: number }

export interface CoordinationWatcher {
  /** Delivers events in revision order, in whole transactions, each exactly once between two `onReset` calls. */
  onEvents(events: readonly CoordinationEvent[], revision: number): void
  /**
   * Replaces the watcher's view of the prefix with `entries`, read at `revision`; later events continue from there.
   * Called first with the initial state, and again whenever the watch loses continuity (reconnect, compaction).
   */
  onReset(entries: readonly CoordinationEntry[], revision: number): void
}

export interface CoordinationWatch {
  /** No callback runs after this returns. Idempotent. */
  close(): void
}

/** A granted lease. `ttlMs` is the granted TTL, which may differ from the requested one. */
export interface CoordinationLease {
  readonly leaseId: string
  readonly ttlMs: number
}

export interface CoordinationStoreStatus {
  /** etcd's bytes on disk, including history. The embedded store reports the size of its current entries here and in `sizeInUseBytes`. */
  readonly sizeBytes: number
  readonly sizeInUseBytes: number
  /** The store's quota, as configured or reported, or else etcd's default; undefined if the store has no quota or hides its status. */
  readonly quotaBytes: number | undefined
  /** The origin of `quotaBytes`; only etcd sets it. If `hidden`, the sizes are unknown too. */
  readonly quotaSource?: 'configured' | 'reported' | 'assumed' | 'hidden'
  /** Why writes are blocked: etcd's NOSPACE or CORRUPT alarm, or the embedded store's disk fault; undefined if none is reported. */
  readonly alarm: string | undefined
  /** Version of the store's software, for status displays. */
  readonly version: string
}

/**
 * The etcd-like store that all coordination uses. Implemented by etcd, the embedded store and the simulated store.
 *
 * Consistency: transactions and reads are linearizable. Revisions only increase, but a restored or emptied store may
 * start lower. Leases: an expired lease's keys are deleted in one revision, no earlier than `ttlMs` after the last keepalive.
 * Failure: each request settles within the implementation's `timeoutMs`; `range` and `compact` may make several. Reads and lease calls
 * reject with `GrapevineError` COORDINATION_UNAVAILABLE; `transact` resolves to an outcome instead of rejecting. After `close`, `transact`
 * resolves to `unavailable`, and reads and lease calls reject with COORDINATION_CLOSED.
 */
export interface CoordinationStore {
  get(key: string): Promise<{ readonly entry: CoordinationEntry | undefined; readonly revision: number }>
  /**
   * Returns every entry whose key starts with `prefix`, in key order, at one revision. A store that reads in pages requests at most
   * `pageEntries` at a time.
   */
  range(
    prefix: string,
    pageEntries?: number,
  ): Promise<{ readonly entries: readonly CoordinationEntry[]; readonly revision: number }>
  transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome>
  /**
   * Synchronous `transact` for an in-process store. Returns undefined, having changed nothing, if the transaction would
   * have to wait or is rejected.
   */
  transactAtOnce?(transaction: CoordinationTransaction): CoordinationTransactionResult | undefined
  grantLease(ttlMs: number): Promise<CoordinationLease>
  /**
   * `alive`: the lease was extended by its TTL from some moment after the call began. `expired`: the lease no longer
   * exists. Rejects if the state cannot be determined.
   */
  keepAlive(leaseId: string): Promise<'alive' | 'expired'>
  /** Deletes the lease and its keys. An unknown lease is not an error. */
  revokeLease(leaseId: string): Promise<void>
  watch(prefix: string, watcher: CoordinationWatcher): CoordinationWatch
  /** Discards history before `revision`; watches that lag behind it are reset. Rejects on failure. */
  compact(revision: number): Promise<void>
  /** Returns the size that the store reports, for accounting and quota checks. */
  status(): Promise<CoordinationStoreStatus>
  close(): Promise<void>
}

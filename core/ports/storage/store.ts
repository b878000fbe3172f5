/** One write to a store. Keys are compared by their UTF-8 bytes. */
export type StoreOperation = (
  | {
      readonly type: 'put'
      readonly key: string
      /** Owned by the store after `append`; must not be modified. */
      readonly value: Uint8Array
      /** The caller guarantees that the key does not exist yet, so a delete soon afterwards can cancel both writes. */
      readonly isNew?: boolean
    }
  | { readonly type: 'del'; readonly key: string }
) & {
  /** Not stored. It lets a `WriteTrailer` recognize the operation, because wrappers of a store may renumber its batches. */
  readonly tag?: number | undefined
  /** No response depends on the operation, so a store may delay it to share the fsync of a later write. Commits stay in order. */
  readonly isDeferrable?: boolean
}

/** Returns operations to add to a group commit. `upTo` is the group's last sequence. */
export type WriteTrailer = (upTo: number, group: readonly StoreOperation[]) => readonly StoreOperation[]

export type StorePage = readonly (readonly [key: string, value: Uint8Array])[]

/** The keys with `from` ≤ key < `to`. */
export interface KeyRange {
  readonly from: string
  readonly to: string
}

export interface DamagedRange extends KeyRange {
  /** True if rows may be missing or outdated. Otherwise the damaged rows still exist, and their record checksums identify them. */
  readonly hasGaps: boolean
}

export interface FileDamage {
  readonly file: string
  /** Empty if the file was repaired without loss. */
  readonly ranges: readonly DamagedRange[]
}

export interface StoreFiles {
  /**
   * Verifies the table files that may hold rows of `range`, and makes damaged ones readable again. Reads may fail meanwhile. Rejects with
   * STORE_CORRUPT if damage remains.
   */
  verify(range: KeyRange): Promise<void>
  /** Like `verify` for all files, one at a time. Also yields the rows of the tables, including replaced and deleted ones. */
  scan(): AsyncIterable<StorePage>
  /** Replaces the write-ahead log if it was deleted or truncated, as `scan` does too. Reads no file unless it was. */
  replaceLostLog(): Promise<void>
  /** Sets the only listener. It is called before reads see the outcome, and at once for damage that was found earlier. */
  onDamage(listener: (damage: FileDamage) => void): void
}

/** Ids that show whether another program or version has had the store open, or whether it was copied or restored. */
export interface StoreOpenings {
  readonly current: string
  /** The id just before this opening, if any. If it equals a saved `current`, the store has not been opened or replaced in between. */
  readonly previous: string | undefined
}

/**
 * A local, ordered key-value store.
 *
 * Ordering: batches are atomic and take effect in `append` order. Durability: after `onCommitted(n)`, every batch with
 * sequence ≤ n is as durable as the store's sync mode guarantees. Loss: a process crash may lose a suffix of the uncommitted
 * batches, never part of a batch and never a committed one. Failure: the first failed write calls `onFailed` once;
 * after that nothing is committed and `append` throws `GrapevineError` STORE_FAILED. After `close`, `append` and reads
 * throw.
 */
export interface Store {
  /** Queues a non-empty batch; returns its sequence: 1, 2, 3 … without gaps. Never blocks. */
  append(batch: readonly StoreOperation[]): number
  /** True if a batch appended now would wait in memory behind earlier ones. */
  readonly isBacklogged?: boolean
  /** Like `append`, but calls `makeBatch` only when the batch is due to be written. */
  appendLazily?(makeBatch: () => readonly StoreOperation[]): number
  /**
   * Deletes a row that may reappear after a crash. `appended` need not cover the delete, but `flush` and `close` do. Lazy deletes with
   * the same `scope` take effect in order, and a row that has reached the disk is not deleted before any earlier change.
   */
  deleteLazily?(key: string, scope: string): void
  /**
   * Like `deleteLazily`, for a new value of a row that may have its old one after a crash. It is written with the next batch at the latest.
   */
  updateLazily?(key: string, value: Uint8Array): void
  /** Sequence of the last batch appended, 0 before the first. */
  readonly appended: number
  /** Sequence up to which batches are committed, 0 before the first. */
  readonly committed: number
  /** Listeners are called, in the order added, after each commit with the new, strictly higher `committed`. */
  onCommitted(listener: (upTo: number) => void): void
  onFailed(listener: (error: Error) => void): void
  /** Returns the committed value, or undefined. Uncommitted batches are not visible. */
  get(key: string): Promise<Uint8Array | undefined>
  /**
   * Like `get` for a row without uncommitted changes, but blocks the event loop and does not wait for the repair of a damaged row. Only for
   * rare reads within a synchronous decision.
   */
  getSync(key: string): Uint8Array | undefined
  /** Like `get` for each key in order, but cheaper. */
  getMany(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]>
  /**
   * Returns the first committed entries with `from` ≤ key < `to`, in key order, as of some moment after the call.
   * Returns at most `max` entries and may return fewer, but at least one if any exists.
   */
  page(from: string, to: string, max: number): Promise<StorePage>
  /** Resolves when everything appended before the call is committed; rejects when the store failed. */
  flush(): Promise<void>
  /** Estimates the disk space that the store takes. */
  sizeBytes?(): number
  /** Absent if the store has no files of its own. */
  readonly files?: StoreFiles
  /** Absent if the store does not track its openings. */
  readonly openings?: StoreOpenings
  /** Adds the operations that `trailer` returns to the end of every group commit, even one whose operations cancel each other out. */
  addWriteTrailer?(trailer: WriteTrailer): void
  /**
   * Writes pending batches locally without waiting for replicas, then releases files and locks. Idempotent, and resolves even if a write
   * has failed.
   */
  close(): Promise<void>
}

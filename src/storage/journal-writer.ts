import type { Store, StoreOperation } from '../../core/ports/storage/store.ts'
import { corrupt } from './record-seal.ts'

/**
 * Restores a committed row that a read did not find. Resolves with false if the row is lost, which it reports. `isNeeded` returns false
 * once the row has been deleted on purpose.
 */
export type RecoverRow = (key: string, isNeeded: () => boolean) => Promise<boolean>

/** The journals' view of the repair of their store. */
export interface RowRecovery {
  readonly recover: RecoverRow
  /** Rises whenever damaged rows are given up. */
  readonly lossCount: number
}

const NO_RECOVERY: RowRecovery = {
  recover: key => Promise.reject(corrupt(key, 'it is missing')),
  lossCount: 0,
}

/**
 * The writer shared by all journals of one store, so that changes to several of them can form one batch.
 *
 * Invariant: a change is appended under the sequence number returned for it, so no other code may append to the store
 * within `atomically`. After a store failure nothing is written and returned numbers are never committed: callers wait
 * until the node stops.
 */
export class JournalWriter {
  readonly recovery: RowRecovery
  readonly #store: Store
  /** Operations collected by the current `atomically` call, if any. */
  #gathering: StoreOperation[] | undefined
  #gatheredBytes = 0
  /** The rows of `putAtBatchEnd` in the current `atomically` call, by key. */
  readonly #lastPuts = new Map<string, () => Uint8Array>()
  #hasFailed = false
  /** Batches since a store failure. They count as appended, because callers compare `appended` to find out if they must await a commit. */
  #discardedCount = 0

  constructor(store: Store, recovery = NO_RECOVERY) {
    this.recovery = recovery
    this.#store = store
    store.onFailed(() => (this.#hasFailed = true))
  }

  /** Sequence number of the last change, including those that `atomically` has collected so far. */
  get appended(): number {
    const appended = this.#store.appended + this.#discardedCount
    const isGathered = this.#gathering !== undefined && this.#gathering.length + this.#lastPuts.size > 0
    return isGathered ? appended + 1 : appended
  }

  get committed(): number {
    return this.#store.committed
  }

  onCommitted(listener: (upTo: number) => void): void {
    this.#store.onCommitted(listener)
  }

  /** See `Store.flush`. Long jobs await it between their steps, so that their writes do not pile up in memory. */
  flush(): Promise<void> {
    return this.#store.flush()
  }

  get reader(): Pick<Store, 'get' | 'getSync' | 'getMany' | 'page'> {
    return this.#store
  }

  put(key: string, value: Uint8Array, tag?: number): number {
    return this.#append({ type: 'put', key, value, tag })
  }

  /** Like `put`, for a row that may change many times within `atomically`. It is then encoded and written once, at the end. */
  putAtBatchEnd(key: string, encode: () => Uint8Array): void {
    if (this.#gathering === undefined) this.put(key, encode())
    else this.#lastPuts.set(key, encode)
  }

  /** Like `put`, for a key that is known not to exist. */
  putNew(key: string, value: Uint8Array): number {
    return this.#append({ type: 'put', key, value, isNew: true })
  }

  /** True if a new write would wait in the store's backlog. Otherwise `putLazily` encodes at once and has no advantage over `put`. */
  get isBacklogged(): boolean {
    return this.#store.isBacklogged === true
  }

  /**
   * Like `put`, but may call `encode` later, when the row is due to be written. Within `atomically` that requires `endsBatch`, which
   * writes the row together with the operations collected so far, and leaves later ones to a new batch.
   */
  putLazily(key: string, encode: () => Uint8Array, isNew: boolean, endsBatch = false): number {
    const makeOperation = (): StoreOperation => ({ type: 'put', key, value: encode(), isNew })
    if (this.#gathering !== undefined && !endsBatch) return this.#append(makeOperation())
    if (this.#lastPuts.size > 0) this.#gatherLastPuts()
    const collected = this.#gathering?.splice(0)
    const makeBatch = (): StoreOperation[] => collected?.concat(makeOperation()) ?? [makeOperation()]
    if (this.#hasFailed || this.#store.appendLazily === undefined) return this.#take(makeBatch())
    return this.#store.appendLazily(makeBatch)
  }

  /** Bytes of the values put in the current `atomically` call, except those passed to `write`; 0 outside such a call. */
  get atomicBytes(): number {
    return this.#gatheredBytes
  }

  delete(key: string, tag?: number): number {
    return this.#append({ type: 'del', key, tag })
  }

  /** Like `delete`, for a row of `putAtBatchEnd`. */
  cancelAndDelete(key: string): void {
    this.#lastPuts.delete(key)
    this.delete(key)
  }

  /** See `Store.deleteLazily`. */
  deleteLazily(key: string, scope: string): void {
    if (this.#gathering !== undefined || this.#hasFailed || this.#store.deleteLazily === undefined)
      this.delete(key)
    else this.#store.deleteLazily(key, scope)
  }

  /** See `Store.updateLazily`. */
  updateLazily(key: string, value: Uint8Array): void {
    if (this.#gathering !== undefined || this.#hasFailed || this.#store.updateLazily === undefined)
      this.put(key, value)
    else this.#store.updateLazily(key, value)
  }

  /** Writes `operations` (at least one) as one batch. */
  write(operations: readonly StoreOperation[]): number {
    if (this.#gathering === undefined) return this.#take(operations)
    for (const operation of operations) this.#gathering.push(operation)
    return this.appended
  }

  /**
   * Writes everything that `change` writes as one batch. If `change` throws, which indicates a broken invariant,
   * nothing is written and the journals must not be used again.
   */
  atomically(change: () => void): void {
    if (this.#gathering !== undefined) return change()
    const operations: StoreOperation[] = []
    this.#gathering = operations
    try {
      change()
      if (this.#lastPuts.size > 0) this.#gatherLastPuts()
    } finally {
      this.#gathering = undefined
      this.#gatheredBytes = 0
    }
    if (operations.length > 0) this.#take(operations)
  }

  #gatherLastPuts(): void {
    for (const [key, encode] of this.#lastPuts) this.put(key, encode())
    this.#lastPuts.clear()
  }

  #append(operation: StoreOperation): number {
    if (this.#gathering === undefined) return this.#take([operation])
    this.#gathering.push(operation)
    if (operation.type === 'put') this.#gatheredBytes += operation.value.length
    return this.appended
  }

  #take(operations: readonly StoreOperation[]): number {
    if (!this.#hasFailed) return this.#store.append(operations)
    this.#discardedCount++
    return this.#store.appended + this.#discardedCount
  }
}

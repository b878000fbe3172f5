import type { Store, StorePage } from '../../core/ports/storage/store.ts'

interface FlushWaiter {
  readonly sequence: number
  readonly resolve: () => void
  readonly reject: (error: Error) => void
}

/**
 * Base class of the stores. Tracks the appended and committed sequence numbers, and the callers waiting for a commit.
 *
 * Invariant: `committed` ≤ `appended`, and both only rise. No batch is accepted after a failure or `markClosed`, and none is
 * committed after a failure.
 */
export abstract class SequencedStore {
  #appended = 0
  #committed = 0
  #failure: Error | undefined
  #isClosed = false
  readonly #commitListeners: ((upTo: number) => void)[] = []
  readonly #failureListeners: ((error: Error) => void)[] = []
  #waiters: FlushWaiter[] = []

  get appended(): number {
    return this.#appended
  }

  get committed(): number {
    return this.#committed
  }

  /** Continues the sequence numbers of a wrapped store that has already been written to. */
  protected continueFrom({ appended, committed }: Store): void {
    this.#appended = appended
    this.#committed = committed
  }

  protected get hasFailed(): boolean {
    return this.#failure !== undefined
  }

  onCommitted(listener: (upTo: number) => void): void {
    this.#commitListeners.push(listener)
  }

  onFailed(listener: (error: Error) => void): void {
    this.#failureListeners.push(listener)
  }

  /**
   * Assigns the next sequence number to a batch of `length` operations. Throws if the batch is empty, or if the store has failed
   * (STORE_FAILED) or is closed.
   */
  protected nextSequence(length: number): number {
    this.assertOpen()
    if (this.#failure !== undefined) throw this.#failure
    if (length === 0) throw new Error('a batch must not be empty')
    return ++this.#appended
  }

  protected assertOpen(): void {
    if (this.#isClosed) throw new Error('the store is closed')
  }

  protected markCommitted(upTo: number): void {
    if (upTo <= this.#committed || upTo > this.#appended || this.#failure !== undefined) {
      throw new Error(`cannot commit ${upTo}: ${this.#committed} of ${this.#appended} are committed`)
    }
    this.#committed = upTo
    for (const listener of this.#commitListeners) listener(upTo)
    const waiting = this.#waiters
    if (waiting.length === 0) return
    this.#waiters = waiting.filter(waiter => waiter.sequence > upTo)
    for (const waiter of waiting) if (waiter.sequence <= upTo) waiter.resolve()
  }

  /** Rejects all waiters and notifies the failure listeners. Only the first failure is reported. */
  protected markFailed(error: Error): void {
    if (this.#failure !== undefined) return
    this.#failure = error
    const waiting = this.#waiters
    this.#waiters = []
    for (const waiter of waiting) waiter.reject(error)
    for (const listener of this.#failureListeners) listener(error)
  }

  flush(): Promise<void> {
    return this.reach(this.#appended)
  }

  /** Resolves when the batch with this sequence is committed; rejects if the store has failed or fails first. */
  protected reach(sequence: number): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure)
    if (sequence <= this.#committed) return Promise.resolve()
    return new Promise((resolve, reject) => this.#waiters.push({ sequence, resolve, reject }))
  }

  /** Refuses further batches; those already appended may still be committed. */
  protected markClosed(): void {
    this.#isClosed = true
  }
}

/** Base class of the stores that change when writes reach another store, and pass reads straight to it. */
export abstract class StoreWrapper extends SequencedStore {
  protected store: Store

  constructor(store: Store) {
    super()
    this.store = store
  }

  get(key: string): Promise<Uint8Array | undefined> {
    return this.store.get(key)
  }

  getSync(key: string): Uint8Array | undefined {
    return this.store.getSync(key)
  }

  getMany(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]> {
    return this.store.getMany(keys)
  }

  page(from: string, to: string, max: number): Promise<StorePage> {
    return this.store.page(from, to, max)
  }

  sizeBytes(): number {
    return this.store.sizeBytes?.() ?? 0
  }
}

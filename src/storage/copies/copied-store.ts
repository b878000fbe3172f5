import type { Clock } from '../../core/ports/clock.ts'
import type { Store, StoreOperation, StorePage } from '../../core/ports/store.ts'
import { CommitProgress } from '../commit-progress.ts'
import { isCopied } from './copied-keys.ts'

/** What was changed of what is copied: the last operation of each key. */
export interface CopiedGroup {
  /** Sequence of the store's last batch by then. */
  readonly number: number
  readonly operations: readonly StoreOperation[]
}

/** Where the groups go, and who says how far the copies are. */
export interface CopyTarget {
  take(group: CopiedGroup): void
  /** Sequence up to which every copy that counts has everything; Infinity: no copy counts. */
  readonly confirmed: number
  /** False while a group is on its way to the copies that count. Meanwhile changes are gathered: what is done by then travels no more. */
  readonly takesGroup: boolean
}

/**
 * A node's own store, whose batches are committed once they are at its copies, too. Whoever uses it knows no difference.
 *
 * Every write goes through it, so that its sequences are those of the store below. A copy gets the last operation of each key, deletions
 * of new keys included: it may have such a key from a comparison in between.
 */
export class CopiedStore implements Store {
  readonly #store: Store
  readonly #clock: Pick<Clock, 'defer'>
  readonly #progress = new CommitProgress()
  #target: CopyTarget | undefined
  #gathering: Map<string, StoreOperation> | undefined
  /** Sequence of the last batch before what is gathered. */
  #passed = 0
  #closed: Promise<void> | undefined

  /** `store`: nothing was appended to it yet. */
  constructor(store: Store, clock: Pick<Clock, 'defer'>) {
    this.#store = store
    this.#clock = clock
    store.onCommitted(() => this.settle())
    store.onFailed(error => this.#progress.fail(error))
  }

  /** Until then the own disk alone counts. Once. */
  copyTo(target: CopyTarget): void {
    this.#target = target
  }

  /** `CopyTarget.confirmed` may have changed. */
  settle(): void {
    if (this.#target?.takesGroup === true) this.pass()
    const { committed } = this.#store
    const passed = this.#gathering === undefined ? committed : this.#passed
    const upTo = Math.min(committed, passed, this.#target?.confirmed ?? committed)
    if (upTo > this.#progress.committed && !this.#progress.hasFailed) this.#progress.commit(upTo)
  }

  /** Hands over what has been changed so far. */
  pass(): void {
    const operations = this.#gathering
    this.#gathering = undefined
    if (operations === undefined) return
    this.#target?.take({ number: this.#progress.appended, operations: [...operations.values()] })
  }

  /** What is on the own disk, whatever copies have. */
  get own(): Pick<Store, 'getMany' | 'range' | 'flush'> {
    return this.#store
  }

  get appended(): number {
    return this.#progress.appended
  }

  get committed(): number {
    return this.#progress.committed
  }

  onCommitted(listener: (upTo: number) => void): void {
    this.#progress.onCommitted(listener)
  }

  onFailed(listener: (error: Error) => void): void {
    this.#progress.onFailed(listener)
  }

  append(batch: readonly StoreOperation[]): number {
    const before = this.#progress.appended
    const sequence = this.#store.append(batch)
    if (this.#progress.append(batch.length) !== sequence)
      throw new Error('somebody else writes to a store that is copied')
    if (this.#target !== undefined) this.#gather(batch, before)
    return sequence
  }

  #gather(batch: readonly StoreOperation[], before: number): void {
    for (const operation of batch) {
      if (!isCopied(operation.key)) continue
      if (this.#gathering === undefined) {
        this.#gathering = new Map()
        this.#passed = before
        this.#clock.defer(() => this.settle())
      }
      this.#gathering.set(operation.key, operation)
    }
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    const value = await this.#store.get(key)
    if (isCopied(key)) await this.#progress.reach(this.#store.committed)
    return value
  }

  async getMany(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]> {
    const values = await this.#store.getMany(keys)
    if (keys.some(isCopied)) await this.#progress.reach(this.#store.committed)
    return values
  }

  async *range(prefix: string): AsyncIterable<readonly [key: string, value: Uint8Array]> {
    let isCommitted = !isCopied(prefix)
    for await (const entry of this.#store.range(prefix)) {
      // All entries are as of one moment, which is over.
      if (!isCommitted) await this.#progress.reach(this.#store.committed)
      isCommitted = true
      yield entry
    }
  }

  async page(from: string, to: string, max: number): Promise<StorePage> {
    const entries = await this.#store.page(from, to, max)
    if (isCopied(from)) await this.#progress.reach(this.#store.committed)
    return entries
  }

  flush(): Promise<void> {
    return this.#progress.flush()
  }

  /** What no copy has confirmed by then is on the own disk. */
  close(): Promise<void> {
    this.#progress.close()
    this.#closed ??= this.#store.close()
    return this.#closed
  }
}

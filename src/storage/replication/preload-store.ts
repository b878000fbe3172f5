import type { Store, StoreFiles, StoreOperation } from '../../../core/ports/storage/store.ts'
import { StoreWrapper } from '../sequenced-store.ts'
import { positionOf, releasedPositionOf } from './replica.ts'
import { ALL_KEYS, pagesIn } from '../../../core/key-ranges.ts'

/**
 * Lets a broker load a replica that its host still has open. It uses a clone of the replica until the promotion, and then the replica.
 *
 * Invariant: the replica is written only if it was released with exactly the replicated rows that the clone began with.
 */
export class PreloadStore extends StoreWrapper implements Store {
  readonly #clone: Store
  readonly #removeFiles: (() => Promise<void>) | undefined
  #position: string | undefined
  #onDamage: Parameters<StoreFiles['onDamage']>[0] = () => undefined
  readonly files: StoreFiles = {
    verify: async range => this.store.files?.verify(range),
    scan: () => this.store.files?.scan() ?? pagesIn(this.store, ALL_KEYS),
    replaceLostLog: async () => this.store.files?.replaceLostLog(),
    onDamage: listener => (this.#onDamage = listener),
  }
  /** The batches written to the clone. */
  readonly #batches: (readonly StoreOperation[])[] = []

  private constructor(clone: Store, removeFiles?: () => Promise<void>) {
    super(clone)
    this.#clone = clone
    this.#removeFiles = removeFiles
    this.#use(clone)
  }

  /** `removeFiles` runs once the clone is closed. Rejects if the clone's position is unknown. */
  static async over(clone: Store, removeFiles?: () => Promise<void>): Promise<PreloadStore> {
    const store = new PreloadStore(clone, removeFiles)
    store.#position = await positionOf(clone)
    if (store.#position !== undefined) return store
    await store.close()
    throw new Error('the replica is incomplete or already released')
  }

  append(batch: readonly StoreOperation[]): number {
    this.nextSequence(batch.length)
    if (this.store === this.#clone) this.#batches.push(batch)
    return this.store.append(batch)
  }

  /** Continues on the newly opened replica, which the caller must close after this store. Rejects if it differs from the clone. */
  async switchTo(replica: Store): Promise<void> {
    if ((await releasedPositionOf(replica)) !== this.#position) throw new Error('the replica has changed')
    await this.flush()
    this.assertOpen()
    // Both stores number their batches from 1, so the sequences stay valid.
    for (const batch of this.#batches.splice(0)) replica.append(batch)
    this.#use(replica)
    await replica.flush()
    // A failure recurs in `close`.
    this.#deleteClone().catch(() => undefined)
  }

  close(): Promise<void> {
    this.markClosed()
    return this.#deleteClone()
  }

  #use(store: Store): void {
    this.store = store
    store.onCommitted(upTo => {
      if (this.store === store && upTo > this.committed) this.markCommitted(upTo)
    })
    store.files?.onDamage(damage => this.#onDamage(damage))
    store.onFailed(error => {
      if (this.store === store) this.markFailed(error)
    })
  }

  async #deleteClone(): Promise<void> {
    await this.#clone.close()
    await this.#removeFiles?.()
  }
}

import type { Store, StoreOperation, StorePage } from '../../../core/ports/storage/store.ts'
import { compareUtf8 } from '../../../core/key-ranges.ts'
import { fingerprint, readReplicated } from './replicated-keys.ts'
import type { IndexRow } from './replication-frames.ts'
import { TouchedKeys } from './touched-keys.ts'

/** The approximate heap that a decoded operation takes beside its key and value. */
const OPERATION_OVERHEAD_BYTES = 200

/** Estimates the memory that holds the operation until it is written. */
export function memoryOf(operation: StoreOperation): number {
  const valueBytes = operation.type === 'put' ? operation.value.length : 0
  return OPERATION_OVERHEAD_BYTES + operation.key.length + valueBytes
}

/**
 * The replica's side of a resync, during which write groups keep arriving. In a full comparison, it finds the differences by walking the
 * owner's index and the replica's rows in key order.
 *
 * It collects changes but writes nothing. Invariant: a key changed by a group during the resync keeps that newer value.
 */
export class ReplicaResync {
  readonly #store: Pick<Store, 'page' | 'flush'>
  readonly #onPageDeleted: () => Promise<void>
  readonly #pages: AsyncGenerator<StorePage, void>
  /** The replica's next row to compare is `#page[#at]`. The page is empty before the first `match` and after the last row. */
  #page: StorePage = []
  #at = 0
  #isBegun = false
  readonly #touched = new TouchedKeys()
  #changes = new Map<string, StoreOperation>()
  /** The `memoryOf` the operations recorded since the last call of `changes`. */
  bytes = 0
  /** Number of the last group passed to `note`. */
  lastGroup = 0

  /** `onPageDeleted` can take the `changes` during a `match`, which may find any number of rows that the owner lacks. */
  constructor(store: Pick<Store, 'page' | 'flush'>, onPageDeleted: () => Promise<void>) {
    this.#store = store
    this.#onPageDeleted = onPageDeleted
    this.#pages = readReplicated(store)
  }

  /** Returns and clears the pending changes: the last operation on each key. */
  changes(): readonly StoreOperation[] {
    const changes = [...this.#changes.values()]
    this.#changes = new Map()
    this.bytes = 0
    return changes
  }

  /** Records a group that arrived during the resync. */
  note(number: number, operations: readonly StoreOperation[]): void {
    this.lastGroup = number
    for (const operation of operations) {
      this.#touched.add(operation.key)
      this.#change(operation)
    }
  }

  /**
   * Compares the owner's next index rows with the replica's rows. Returns the keys whose rows are missing or differ here, and records
   * deletes for keys that the owner lacks. Skips keys that a write group has changed during the resync.
   */
  async match(rows: readonly IndexRow[], isLast: boolean): Promise<readonly string[]> {
    if (!this.#isBegun) await this.#begin()
    this.#touched.onIndexFrame()
    const needed: string[] = []
    for (const row of rows) {
      // Comparing the keys first saves an await per row where both sides have the same keys.
      if (this.#page[this.#at]?.[0] !== row.key) await this.#deleteUpTo(row.key)
      const own = this.#page[this.#at]
      const isHere = own?.[0] === row.key
      const isSame = isHere && fingerprint(own[1]) === row.fingerprint
      if (isHere && ++this.#at === this.#page.length) await this.#nextPage()
      if (!isSame && !this.#touched.has(row.key)) needed.push(row.key)
    }
    if (isLast) await this.#deleteUpTo(undefined)
    return needed
  }

  /** Records the rows that the owner resent, except for keys that a write group has changed during the resync. */
  fill(operations: readonly StoreOperation[]): void {
    for (const operation of operations) if (!this.#touched.has(operation.key)) this.#change(operation)
  }

  close(): void {
    this.#pages.return().catch(() => undefined)
  }

  async #begin(): Promise<void> {
    this.#isBegun = true
    await this.#store.flush()
    await this.#nextPage()
  }

  async #deleteUpTo(key: string | undefined): Promise<void> {
    for (;;) {
      const absent = this.#page[this.#at]?.[0]
      if (absent === undefined || (key !== undefined && compareUtf8(absent, key) >= 0)) return
      if (!this.#touched.has(absent)) this.#change({ type: 'del', key: absent })
      if (++this.#at < this.#page.length) continue
      await this.#onPageDeleted()
      await this.#nextPage()
    }
  }

  #change(operation: StoreOperation): void {
    this.#changes.set(operation.key, operation)
    this.bytes += memoryOf(operation)
  }

  async #nextPage(): Promise<void> {
    const { value } = await this.#pages.next()
    this.#page = value ?? []
    this.#at = 0
  }
}

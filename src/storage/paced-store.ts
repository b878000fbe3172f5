import { limits } from '../../core/limits.ts'
import type { Store, StoreOperation } from '../../core/ports/storage/store.ts'
import { StoreWrapper } from './sequenced-store.ts'

type Batch = readonly StoreOperation[]

interface LazyDelete {
  readonly key: string
  readonly scope: string
}

/** Limits on the writes passed to the underlying store between two commits. A batch is never split, so the last one may exceed them. */
export interface WriteBudget {
  readonly operations: number
  readonly bytes: number
}

/**
 * Bounds the size of a store's writes, so that a burst such as one message for every session does not become one huge write, which
 * would block the event loop and could exhaust memory. Batches beyond the budget wait in a backlog, in order; each commit renews
 * the budget.
 *
 * From construction on, every write must go through this wrapper, so that its sequences match the underlying store's.
 */
export class PacedStore extends StoreWrapper implements Store {
  readonly #budget: WriteBudget
  /** Batches that wait for the underlying store. Entries before `#head` have been passed on. */
  #backlog: (Batch | (() => Batch) | LazyDelete | undefined)[] = []
  #head = 0
  /** Operations passed to the underlying store since the last commit. */
  #operations = 0
  #bytes = 0
  #closed: Promise<void> | undefined

  constructor(
    store: Store,
    budget: WriteBudget = { operations: limits.writeOperationsMax, bytes: limits.writeBytesMax },
  ) {
    super(store)
    this.#budget = budget
    this.continueFrom(store)
    store.onFailed(error => {
      this.#backlog = []
      this.#head = 0
      this.markFailed(error)
    })
    store.onCommitted(upTo => {
      this.#operations = this.#bytes = 0
      this.#passBacklog(() => this.#hasBudget)
      this.markCommitted(upTo)
    })
  }

  get isBacklogged(): boolean {
    return this.#backlog.length > 0 || !this.#hasBudget
  }

  get #hasBudget(): boolean {
    return this.#operations < this.#budget.operations && this.#bytes < this.#budget.bytes
  }

  append(batch: Batch): number {
    const sequence = this.nextSequence(batch.length)
    if (this.isBacklogged) this.#backlog.push(batch)
    else if (this.#pass(batch) !== sequence) throw new Error('a write bypassed the paced store')
    return sequence
  }

  appendLazily(makeBatch: () => Batch): number {
    if (!this.isBacklogged) return this.append(makeBatch())
    const sequence = this.nextSequence(1)
    this.#backlog.push(makeBatch)
    return sequence
  }

  deleteLazily(key: string, scope: string): void {
    if (this.store.deleteLazily === undefined) this.append([{ type: 'del', key }])
    else if (this.#backlog.length > 0) this.#backlog.push({ key, scope })
    else this.store.deleteLazily(key, scope)
  }

  updateLazily(key: string, value: Uint8Array): void {
    if (this.store.updateLazily === undefined || this.isBacklogged) this.append([{ type: 'put', key, value }])
    else this.store.updateLazily(key, value)
  }

  override async flush(): Promise<void> {
    const hadBacklog = this.#backlog.length > 0
    await Promise.all([this.store.flush(), super.flush()])
    // The lazy deletes in the backlog had no sequence number to wait for.
    if (hadBacklog) await this.store.flush()
  }

  #pass(batch: Batch): number {
    this.#operations += batch.length
    for (const operation of batch) if (operation.type === 'put') this.#bytes += operation.value.length
    return this.store.append(batch)
  }

  #passBacklog(mayContinue: () => boolean): void {
    const backlog = this.#backlog
    for (let next = backlog[this.#head]; next !== undefined && mayContinue(); next = backlog[this.#head]) {
      backlog[this.#head++] = undefined
      if ('scope' in next) this.store.deleteLazily?.(next.key, next.scope)
      else this.#pass(typeof next === 'function' ? next() : next)
    }
    if (this.#head === 0 || this.#head * 2 < backlog.length) return
    this.#backlog = backlog.slice(this.#head)
    this.#head = 0
  }

  close(): Promise<void> {
    this.markClosed()
    this.#passBacklog(() => true)
    this.#closed ??= this.store.close()
    return this.#closed
  }
}

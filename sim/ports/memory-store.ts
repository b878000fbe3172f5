import { oncePerTurn } from '../../core/once-per-turn.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Store, StoreOperation, StorePage } from '../../core/ports/storage/store.ts'
import { compareUtf8 } from '../../core/key-ranges.ts'
import { SequencedStore } from '../../src/storage/sequenced-store.ts'

interface MemoryStoreOptions {
  /** Appended batches are committed in a task passed to `clock.defer`. */
  readonly clock: Pick<Clock, 'defer'>
  /** The backing map, which outlives the store as a disk would. Default: a new, empty map. */
  readonly entries?: Map<string, Uint8Array>
}

/**
 * An in-memory `Store` that never fails. Batches appended in one turn are committed together in a later one. Callers
 * must not modify the values they read.
 */
export class MemoryStore extends SequencedStore implements Store {
  readonly #entries: Map<string, Uint8Array>
  #pending: StoreOperation[] = []
  readonly #commitSoon: () => void
  #closed: Promise<void> | undefined

  constructor({ clock, entries = new Map() }: MemoryStoreOptions) {
    super()
    this.#commitSoon = oncePerTurn(clock, () => this.#commit())
    this.#entries = entries
  }

  append(batch: readonly StoreOperation[]): number {
    const sequence = this.nextSequence(batch.length)
    for (const operation of batch) this.#pending.push(operation)
    this.#commitSoon()
    return sequence
  }

  #commit(): void {
    const operations = this.#pending
    this.#pending = []
    for (const operation of operations) {
      if (operation.type === 'put') this.#entries.set(operation.key, operation.value)
      else this.#entries.delete(operation.key)
    }
    this.markCommitted(this.appended)
  }

  async get(key: string): Promise<Uint8Array | undefined> {
    this.assertOpen()
    return this.#entries.get(key)
  }

  getSync(key: string): Uint8Array | undefined {
    this.assertOpen()
    return this.#entries.get(key)
  }

  getMany(keys: readonly string[]): Promise<readonly (Uint8Array | undefined)[]> {
    return Promise.all(keys.map(async key => this.get(key)))
  }

  async page(from: string, to: string, max: number): Promise<StorePage> {
    this.assertOpen()
    const prefix = commonPrefix(from, to)
    const found: [string, Uint8Array][] = []
    for (const entry of this.#entries) {
      const [key] = entry
      if (key.startsWith(prefix) && compareUtf8(key, from) >= 0 && compareUtf8(key, to) < 0) found.push(entry)
    }
    return found.sort(([a], [b]) => compareUtf8(a, b)).slice(0, max)
  }

  close(): Promise<void> {
    this.markClosed()
    this.#closed ??= this.flush()
    return this.#closed
  }
}

/** Returns the common prefix of `a` and `b`, which every key between them also has. */
function commonPrefix(a: string, b: string): string {
  let length = 0
  while (length < a.length && a[length] === b[length]) length++
  return a.slice(0, length)
}

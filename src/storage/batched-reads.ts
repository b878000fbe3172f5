import type { Store } from '../../core/ports/storage/store.ts'

interface Batch {
  readonly keys: string[]
  readonly values: ReturnType<Store['getMany']>
}

/** Combines the lookups made before the next microtask into one, because waking LevelDB's thread costs more than a lookup. */
export class BatchedReads {
  readonly #store: Pick<Store, 'get' | 'getMany'>
  #gathering: Batch | undefined

  constructor(store: Pick<Store, 'get' | 'getMany'>) {
    this.#store = store
  }

  get(key: string): Promise<Uint8Array | undefined> {
    const { keys, values } = (this.#gathering ??= this.#begin())
    const index = keys.push(key) - 1
    // A corrupt row fails the whole batch, but must fail only its own lookup.
    return values.then(
      found => found[index],
      () => this.#store.get(key),
    )
  }

  #begin(): Batch {
    const keys: string[] = []
    const values = Promise.resolve().then(() => {
      this.#gathering = undefined
      return this.#store.getMany(keys)
    })
    return { keys, values }
  }
}

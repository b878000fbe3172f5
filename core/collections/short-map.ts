/** Above this size a `Map` lookup is faster than a linear scan. */
const LIST_ENTRIES_MAX = 16

/** A string-keyed map that stores few entries in a flat array, to save memory across millions of instances. */
export class ShortMap<V> {
  /** Alternating keys and values in insertion order, or a `Map` once the list is too long. */
  #entries: readonly (string | V)[] | Map<string, V> = NOTHING

  get size(): number {
    return this.#entries instanceof Map ? this.#entries.size : this.#entries.length / 2
  }

  has(key: string): boolean {
    return this.#entries instanceof Map ? this.#entries.has(key) : indexOf(this.#entries, key) !== -1
  }

  get(key: string): V | undefined {
    if (this.#entries instanceof Map) return this.#entries.get(key)
    const at = indexOf(this.#entries, key)
    return at === -1 ? undefined : (this.#entries[at + 1] as V)
  }

  set(key: string, value: V): void {
    if (this.#entries instanceof Map) {
      this.#entries.set(key, value)
      return
    }
    const at = indexOf(this.#entries, key)
    if (at !== -1) this.#entries = this.#entries.with(at + 1, value)
    else if (this.size < LIST_ENTRIES_MAX)
      this.#entries = this.#entries.toSpliced(this.#entries.length, 0, key, value) // allocates no spare capacity
    else this.#entries = new Map(this).set(key, value)
  }

  /** Returns false if the key was not present. */
  delete(key: string): boolean {
    if (this.#entries instanceof Map) return this.#entries.delete(key)
    const at = indexOf(this.#entries, key)
    if (at === -1) return false
    this.#entries = this.#entries.length === 2 ? NOTHING : this.#entries.toSpliced(at, 2)
    return true
  }

  clear(): void {
    this.#entries = NOTHING
  }

  /** Entries deleted during iteration may still be yielded. */
  *[Symbol.iterator](): Generator<[string, V], undefined> {
    const entries = this.#entries
    if (entries instanceof Map) yield* entries
    else for (let at = 0; at < entries.length; at += 2) yield [entries[at] as string, entries[at + 1] as V]
  }
}

const NOTHING: readonly never[] = []

function indexOf(entries: readonly unknown[], key: string): number {
  for (let at = 0; at < entries.length; at += 2) if (entries[at] === key) return at
  return -1
}

/**
 * An approximate LRU cache that keeps at least the `sizeMin` most recently used keys, and at most twice as many. A
 * missing or evicted key gets a new value from `make`.
 */
export class RecentMap<V> {
  readonly #sizeMin: number
  readonly #make: () => V
  #young = new Map<string, V>()
  #old: ReadonlyMap<string, V> = new Map()

  constructor(sizeMin: number, make: () => V) {
    this.#sizeMin = sizeMin
    this.#make = make
  }

  get(key: string): V {
    const known = this.#young.get(key)
    if (known !== undefined) return known
    const value = this.#old.get(key) ?? this.#make()
    if (this.#young.size >= this.#sizeMin) {
      this.#old = this.#young
      this.#young = new Map()
    }
    this.#young.set(key, value)
    return value
  }

  /** Returns the value without creating it or marking it as used. */
  peek(key: string): V | undefined {
    return this.#young.get(key) ?? this.#old.get(key)
  }
}

/** Words per entry: the hash, then the slot plus one (0 marks a free entry). */
const STRIDE = 2
const ENTRIES_MIN = 64
const LOAD_MAX = 0.75

const isAny = (): boolean => true

/**
 * A multimap from 32-bit hashes to slot numbers in one typed array, with linear probing: 8 bytes per entry, outside the JavaScript heap.
 *
 * Keys are not stored, so the caller must confirm each candidate. The hashes must be keyed by a secret, or clients could build long runs.
 */
export class HashSlots {
  #entries = new Int32Array(STRIDE * ENTRIES_MIN)
  #mask = ENTRIES_MIN - 1
  #size = 0

  get size(): number {
    return this.#size
  }

  /** Returns the first slot stored under `hash` that `holds` confirms for `key`, or -1. */
  find(hash: number, key: string, holds: (slot: number, key: string) => boolean): number {
    const entries = this.#entries
    for (let i = hash & this.#mask; ; i = (i + 1) & this.#mask) {
      const slot = (entries[i * STRIDE + 1] as number) - 1
      if (slot === -1 || (entries[i * STRIDE] === hash && holds(slot, key))) return slot
    }
  }

  has(hash: number): boolean {
    return this.find(hash, '', isAny) !== -1
  }

  /** Returns the number of slots stored under `hash`. */
  count(hash: number): number {
    const entries = this.#entries
    let count = 0
    for (let i = hash & this.#mask; entries[i * STRIDE + 1] !== 0; i = (i + 1) & this.#mask)
      if (entries[i * STRIDE] === hash) count++
    return count
  }

  add(hash: number, slot: number): void {
    if (++this.#size > LOAD_MAX * this.#mask) this.#resize(2 * (this.#mask + 1))
    this.#put(hash, slot + 1)
  }

  /** Removes the entry for `hash` and `slot`. Returns false if there is none. */
  delete(hash: number, slot: number): boolean {
    const entries = this.#entries
    const mask = this.#mask
    let gap = hash & mask
    for (; entries[gap * STRIDE] !== hash || entries[gap * STRIDE + 1] !== slot + 1; gap = (gap + 1) & mask)
      if (entries[gap * STRIDE + 1] === 0) return false
    // Later entries of the run move into the gap, unless that would put them before their home position.
    for (let i = (gap + 1) & mask; entries[i * STRIDE + 1] !== 0; i = (i + 1) & mask) {
      const home = (entries[i * STRIDE] as number) & mask
      if (((i - home) & mask) < ((i - gap) & mask)) continue
      entries.copyWithin(gap * STRIDE, i * STRIDE, (i + 1) * STRIDE)
      gap = i
    }
    entries[gap * STRIDE + 1] = 0
    if (--this.#size < mask / 16 && mask >= ENTRIES_MIN) this.#resize((mask + 1) / 2)
    return true
  }

  #put(hash: number, stored: number): void {
    const entries = this.#entries
    let i = hash & this.#mask
    while (entries[i * STRIDE + 1] !== 0) i = (i + 1) & this.#mask
    entries[i * STRIDE] = hash
    entries[i * STRIDE + 1] = stored
  }

  #resize(capacity: number): void {
    const old = this.#entries
    this.#entries = new Int32Array(STRIDE * capacity)
    this.#mask = capacity - 1
    for (let at = 0; at < old.length; at += STRIDE)
      if (old[at + 1] !== 0) this.#put(old[at] as number, old[at + 1] as number)
  }
}

import { TopicHasher } from '../interest-hash.ts'
import { HashSlots } from './hash-slots.ts'

/**
 * Maps strings to small, distinct slot numbers. It is faster to fill than a large `Map`, which misses the CPU cache several times per key.
 */
export class StringSlots {
  readonly #hasher: TopicHasher
  readonly #table = new HashSlots()
  #keys: (string | undefined)[] = []
  readonly #holds = (slot: number, key: string): boolean => this.#keys[slot] === key

  /** `secret`: 32 random bits, so that clients cannot choose keys whose hashes collide. */
  constructor(secret: number) {
    this.#hasher = new TopicHasher(String(secret))
  }

  get size(): number {
    return this.#table.size
  }

  /** Returns the key's slot, or -1. */
  find(key: string): number {
    return this.size === 0 ? -1 : this.#table.find(this.#hash(key), key, this.#holds)
  }

  /** Neither the key nor the slot may be in use. */
  add(key: string, slot: number): void {
    this.#table.add(this.#hash(key), slot)
    this.#keys[slot] = key
  }

  /** Frees a slot that is in use, and returns its key. */
  delete(slot: number): string {
    const key = this.#keys[slot]
    if (key === undefined) throw new Error(`slot ${slot} has no key`)
    this.#table.delete(this.#hash(key), slot)
    if (this.size === 0) this.#keys = []
    else this.#keys[slot] = undefined
    return key
  }

  /** Returns a snapshot of the keys, in the order of their slots. */
  keys(): string[] {
    return this.#keys.filter(key => key !== undefined)
  }

  #hash(key: string): number {
    this.#hasher.hash(key)
    return this.#hasher.high
  }
}

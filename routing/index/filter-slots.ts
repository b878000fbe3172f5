import { HashSlots } from '../../core/collections/hash-slots.ts'
import { TopicHasher } from '../../core/interest-hash.ts'

/** Every lookup costs one probe per prefix depth in use. */
const DEPTHS_MAX = 3
/** Among 125,000 prefixes, a few pairs have the same hash. Storing those by filter would add probes for every other session. */
const SLOTS_PER_PREFIX_MAX = 2
const SLASH = 0x2f

/**
 * Finds the slot of `PackedSubscriptions` that holds a filter. A filter belongs to at most one slot.
 *
 * The filters of a device usually begin with levels of its own, such as `devices/7/`. The first two slots with such a prefix each take a
 * single table entry for all their filters. Any other slot takes one entry per filter.
 */
export class FilterSlots {
  /** Number of filters. */
  size = 0
  readonly #hasher: TopicHasher
  readonly #holds: (slot: number, filter: string) => boolean
  readonly #byFilter = new HashSlots()
  readonly #byPrefix = new HashSlots()
  /** The number of entries in `#byPrefix` by their depth, which is the number of levels in the prefix. */
  readonly #depths = new Map<number, number>()
  /** The last prefix that `#examine` was given, with its depth and hash. `add` usually follows `hasAny` for the same one. */
  #prefix: string | undefined
  #prefixDepth = 0
  #prefixHash = 0

  /** `secret` keeps clients from choosing filters whose hashes collide. `holds` confirms a candidate, since no key is stored here. */
  constructor(secret: number, holds: (slot: number, filter: string) => boolean) {
    this.#hasher = new TopicHasher(String(secret))
    this.#holds = holds
  }

  /** Returns the filter's slot, or -1. */
  find(filter: string): number {
    if (this.#byPrefix.size > 0)
      for (const depth of this.#depths.keys()) {
        const end = endOfLevels(filter, depth)
        const slot = end === 0 ? -1 : this.#byPrefix.find(this.#hash(filter, end), filter, this.#holds)
        if (slot !== -1) return slot
      }
    return this.#byFilter.size === 0 ? -1 : this.#byFilter.find(this.#hash(filter), filter, this.#holds)
  }

  /** True if a slot holds one of the filters `prefix` + suffix. */
  hasAny(prefix: string, suffixes: readonly string[]): boolean {
    this.#examine(prefix)
    const hasCandidate =
      (this.#depths.get(this.#prefixDepth) ?? 0) < this.#byPrefix.size ||
      this.#byPrefix.has(this.#prefixHash) ||
      (this.#byFilter.size > 0 &&
        suffixes.some(suffix => this.#byFilter.has(this.#filterHash(prefix, suffix))))
    return hasCandidate && suffixes.some(suffix => this.find(prefix + suffix) !== -1)
  }

  /** Adds all filters of a slot, each `prefix` + suffix. No slot may hold any of them yet. */
  add(slot: number, prefix: string, suffixes: readonly string[]): void {
    this.size += suffixes.length
    this.#examine(prefix)
    const depth = suffixes.length > 1 ? this.#prefixDepth : 0
    if (depth > 0 && (this.#depths.has(depth) || this.#depths.size < DEPTHS_MAX)) {
      const hash = this.#prefixHash
      if (this.#byPrefix.count(hash) < SLOTS_PER_PREFIX_MAX) {
        this.#byPrefix.add(hash, slot)
        this.#depths.set(depth, (this.#depths.get(depth) ?? 0) + 1)
        return
      }
    }
    for (const suffix of suffixes) this.#byFilter.add(this.#filterHash(prefix, suffix), slot)
  }

  /** Undoes the `add` that had these arguments. */
  delete(slot: number, prefix: string, suffixes: readonly string[]): void {
    this.size -= suffixes.length
    this.#examine(prefix)
    if (this.#byPrefix.delete(this.#prefixHash, slot)) {
      const depth = this.#prefixDepth
      const left = (this.#depths.get(depth) as number) - 1
      if (left > 0) this.#depths.set(depth, left)
      else this.#depths.delete(depth)
      return
    }
    for (const suffix of suffixes)
      if (!this.#byFilter.delete(this.#filterHash(prefix, suffix), slot))
        throw new Error(`slot ${slot} is not stored under one of its filters`)
  }

  /** Counts and hashes the complete levels of a prefix, which may end within a level. */
  #examine(prefix: string): void {
    if (prefix === this.#prefix) return
    let depth = 0
    let end = 0
    for (let at = 0; at < prefix.length; at++) {
      if (prefix.charCodeAt(at) !== SLASH) continue
      depth++
      end = at + 1
    }
    this.#prefix = prefix
    this.#prefixDepth = depth
    this.#prefixHash = this.#hash(prefix, end)
  }

  #filterHash(prefix: string, suffix: string): number {
    this.#hasher.hashParts(prefix, suffix)
    return this.#hasher.high
  }

  #hash(text: string, end = text.length): number {
    this.#hasher.hash(text, end)
    return this.#hasher.high
  }
}

/** Returns the index after the slash that ends the first `depth` levels, or 0 if the filter has fewer slashes. */
function endOfLevels(filter: string, depth: number): number {
  let left = depth
  for (let at = 0; at < filter.length; at++) if (filter[at] === '/' && --left === 0) return at + 1
  return 0
}

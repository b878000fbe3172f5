import { patternChecksum, type TopicHasher } from '../core/interest-hash.ts'
import { patternBytes, type Pattern } from './wire/pattern-codec.ts'

/** One node's announced patterns (see `Pattern`), with their additive checksum. */
export class PatternTable {
  /** Encoded size of all patterns. */
  bytes = 0
  /** Sum of `patternChecksum` of all patterns, modulo 2^32. */
  checksum = 0
  readonly #hasher: TopicHasher
  readonly #patterns = new Map<string, Pattern>()

  constructor(hasher: TopicHasher) {
    this.#hasher = hasher
  }

  get size(): number {
    return this.#patterns.size
  }

  all(): readonly Pattern[] {
    return [...this.#patterns.values()]
  }

  membersOf(group: string, filter: string): number {
    return this.#patterns.get(patternKey(group, filter))?.members ?? 0
  }

  set(pattern: Pattern): void {
    const { group, filter, members } = pattern
    const before = this.membersOf(group, filter)
    this.bytes += (Math.sign(members) - Math.sign(before)) * patternBytes(pattern)
    const difference = checksumChange(this.#hasher, pattern, before)
    this.checksum = (this.checksum + difference) >>> 0
    if (members > 0) this.#patterns.set(patternKey(group, filter), pattern)
    else this.#patterns.delete(patternKey(group, filter))
  }
}

/** Returns the map key of a pattern. It is unambiguous because a group name contains no slash. */
export function patternKey(group: string, filter: string): string {
  return `${group}/${filter}`
}

/** Returns the amount to add to the patterns' checksum when one pattern's member count changes from `before` to `members`. */
export function checksumChange(
  hasher: TopicHasher,
  { group, filter, members }: Pattern,
  before: number,
): number {
  const now = members > 0 ? patternChecksum(hasher, group, filter, members) : 0
  return now - (before > 0 ? patternChecksum(hasher, group, filter, before) : 0)
}

import type { StoreOperation } from '../../../core/ports/storage/store.ts'

const GROUPS_MAX = 1024
/** Limit on the total length of all keys, in characters. They must fit in one frame. */
const LENGTH_MAX = 256 * 1024

/** The keys of the last write groups that a replica applied. If the owner lost some of those groups in a crash, their rows are resynced. */
export class RecentGroups {
  /** The keys of every group with a higher number than this are known. */
  above: number
  readonly #groups: { readonly number: number; readonly keys: string[]; readonly length: number }[] = []
  #length = 0

  constructor(above: number) {
    this.above = above
  }

  add(number: number, operations: readonly StoreOperation[]): void {
    const keys = operations.map(({ key }) => key)
    const length = keys.reduce((sum, key) => sum + key.length, 0)
    this.#groups.push({ number, keys, length })
    this.#length += length
    while (this.#groups.length > GROUPS_MAX || this.#length > LENGTH_MAX) {
      const oldest = this.#groups.shift() as { number: number; length: number }
      this.#length -= oldest.length
      this.above = oldest.number
    }
  }

  /** Returns up to `count` of the last groups, preceded by an entry without keys for the state that they were applied to. */
  last(count: number): readonly { readonly number: number; readonly keys: readonly string[] }[] {
    const number = this.#groups.at(-count - 1)?.number ?? this.above
    return [{ number, keys: [] }, ...this.#groups.slice(-count)]
  }

  keysAbove(number: number): readonly string[] {
    return this.#groups.flatMap(group => (group.number > number ? group.keys : []))
  }
}

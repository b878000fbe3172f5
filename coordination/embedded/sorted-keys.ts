import { compareUtf8 } from '../../core/key-ranges.ts'
import { partitionPoint } from './partition-point.ts'

const BLOCK_KEYS_MAX = 128
const SURROGATE = /[\ud800-\udfff]/

/**
 * A set of strings for prefix queries. It is kept in UTF-16 order, which V8 compares natively, and split into bounded blocks, so an
 * insertion among millions moves few references.
 */
export class SortedKeys {
  /** Non-empty sorted blocks; all keys of a block precede those of the next. */
  readonly #blocks: string[][] = []

  add(key: string): void {
    const at = this.#blockOf(key)
    const block = this.#blocks[at]
    if (block === undefined) {
      this.#blocks.push([key])
      return
    }
    const index = lowerBound(block, key)
    if (block[index] === key) return
    block.splice(index, 0, key)
    if (block.length > BLOCK_KEYS_MAX) this.#blocks.splice(at + 1, 0, block.splice(BLOCK_KEYS_MAX >> 1))
  }

  delete(key: string): void {
    const at = this.#blockOf(key)
    const block = this.#blocks[at]
    if (block === undefined) return
    const index = lowerBound(block, key)
    if (block[index] !== key) return
    block.splice(index, 1)
    if (block.length === 0) this.#blocks.splice(at, 1)
  }

  /** Returns the keys that start with `prefix`, sorted by their UTF-8 bytes as in etcd. */
  withPrefix(prefix: string): string[] {
    const keys = [...this.#from(prefix)]
    // UTF-16 order differs only where a surrogate meets U+E000–U+FFFF.
    return keys.some(key => SURROGATE.test(key)) ? keys.sort(compareUtf8) : keys
  }

  *#from(prefix: string): Iterable<string> {
    for (let at = this.#blockOf(prefix); at < this.#blocks.length; at++) {
      const block = this.#blocks[at] as string[]
      for (let index = lowerBound(block, prefix); index < block.length; index++) {
        const key = block[index] as string
        if (!key.startsWith(prefix)) return
        yield key
      }
    }
  }

  /** Index of the first block whose last key is not before `key`; the last block when all are before. */
  #blockOf(key: string): number {
    const blocks = this.#blocks
    return partitionPoint(0, blocks.length - 1, at => (blocks[at]?.at(-1) as string) < key)
  }
}

function lowerBound(block: readonly string[], key: string): number {
  return partitionPoint(0, block.length, index => (block[index] as string) < key)
}

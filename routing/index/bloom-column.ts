/**
 * One node's Bloom filter, which is a column of a `BloomTable`. Invariant: unless it is borrowed, `checksums` describe the set positions.
 */
import {
  bitmapChecksum,
  HASH_POSITIONS,
  positionChecksum,
  positionsOf,
  SEGMENT_BITS,
  SEGMENT_WORDS,
} from '../../core/interest-hash.ts'
import type { BloomTable } from './bloom-table.ts'

/** A column that is reserved for one Bloom filter until `release`. */
export interface Placement {
  readonly table: Pick<BloomTable<unknown>, 'bits' | 'kind' | 'writeSegment' | 'readSegment' | 'setPosition'>
  readonly column: number
  release(): void
}

const ALL_POSITIONS = 2 ** HASH_POSITIONS - 1

export class BloomColumn {
  checksums: Uint32Array = new Uint32Array(0)
  checksum = 0
  readonly #onChanged: () => void
  #placement: Placement | undefined
  /** Segments not written since `begin`. They count as empty, but may still hold the data of the column's previous owner. */
  #unwritten = new Set<number>()
  /** Scratch space for one filter's positions. */
  readonly #positions = new Uint32Array(HASH_POSITIONS)

  constructor(onChanged: () => void) {
    this.#onChanged = onChanged
  }

  /** The table that has the Bloom filter; undefined until `begin`. */
  get table(): Placement['table'] | undefined {
    return this.#placement?.table
  }

  /** Starts an empty Bloom filter. Call `release` first if there is one. */
  begin(placement: Placement): void {
    this.#placement = placement
    this.checksums = new Uint32Array(2 ** (placement.table.bits - SEGMENT_BITS))
    this.checksum = 0
    this.#unwritten = new Set(this.checksums.keys())
  }

  /** Copies the Bloom filter to a column of the same size, and releases the old one. */
  moveTo(placement: Placement): void {
    const old = this.complete()
    this.begin(placement)
    for (const index of this.checksums.keys())
      this.writeSegment(index, old.table.readSegment(old.column, index))
    old.release()
  }

  /** Releases the old column, and reads one of the same size that another process writes. */
  borrow(placement: Placement): void {
    this.complete().release()
    this.#placement = placement
    this.#onChanged()
  }

  release(): void {
    this.#placement?.release()
    this.#placement = undefined
  }

  writeSegment(index: number, words: Uint32Array): void {
    const { table, column } = this.#requirePlacement()
    table.writeSegment(column, index, words)
    this.#unwritten.delete(index)
    const checksum = bitmapChecksum(words, index << SEGMENT_BITS)
    this.checksum = (this.checksum - (this.checksums[index] as number) + checksum) >>> 0
    this.checksums[index] = checksum
    this.#onChanged()
  }

  segment(index: number): Uint32Array {
    const { table, column } = this.complete()
    return table.readSegment(column, index)
  }

  addExact(low: number, high: number): void {
    this.#setPositions(low, high, ALL_POSITIONS, true)
  }

  removeExact(low: number, high: number, fallen: number): void {
    this.#setPositions(low, high, fallen, false)
  }

  /** Zeroes the unwritten segments. A transfer that resumes after an interruption omits empty segments. */
  complete(): Placement {
    if (this.#unwritten.size > 0)
      for (const index of this.#unwritten) this.writeSegment(index, new Uint32Array(SEGMENT_WORDS))
    return this.#requirePlacement()
  }

  /** Sets or clears the i-th position of the hash if bit i of `selected` is set. */
  #setPositions(low: number, high: number, selected: number, isSet: boolean): void {
    const { table, column } = this.complete()
    positionsOf(low, high, (1 << table.bits) - 1, this.#positions)
    for (let i = 0; i < HASH_POSITIONS; i++) {
      const position = this.#positions[i] as number
      if (((selected >>> i) & 1) === 0 || !table.setPosition(column, position, isSet)) continue
      const change = isSet ? positionChecksum(position) : -positionChecksum(position)
      const segment = position >>> SEGMENT_BITS
      this.checksums[segment] = (this.checksums[segment] as number) + change
      this.checksum = (this.checksum + change) >>> 0
    }
    this.#onChanged()
  }

  #requirePlacement(): Placement {
    if (this.#placement === undefined) throw new Error('the node has no Bloom filter')
    return this.#placement
  }
}

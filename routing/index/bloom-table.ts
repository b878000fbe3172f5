/**
 * Stores all peers' Bloom filters of one size interleaved, so that one lookup for all peers reads at most seven rows.
 *
 * Each peer has a column. Row r holds byte r of every column, and a lookup tests four columns per 32-bit word. Each segment is a separate
 * array that only `writeSegment` resizes, so no method copies more than one segment. A table in shared memory has a fixed width.
 */
import { BLOCK_POSITIONS, SEGMENT_BITS, SEGMENT_POSITIONS, thirdLane } from '../../core/interest-hash.ts'

const SEGMENT_ROWS = SEGMENT_POSITIONS / 8
const BLOCK_ROWS = BLOCK_POSITIONS / 8
const NO_ROWS = new Int32Array(0)

/** Returns the bytes that a table of filters with 2^bits positions takes for this many peers. */
export function bloomTableBytes(bits: number, peers: number): number {
  return rowWordsFor(peers) * 4 * 2 ** (bits - 3)
}

/** Returns the 32-bit words per row, rounded up by at most a quarter to avoid a resize at every fourth peer. */
function rowWordsFor(columns: number): number {
  const words = Math.ceil(columns / 4)
  const step = Math.max(1, 2 ** (29 - Math.clz32(words)))
  return Math.ceil(words / step) * step
}

export class BloomTable<Owner> {
  /** Each filter has 2^bits positions. */
  readonly bits: number
  /** This process writes a `lent` table for other processes, and only reads a `borrowed` one. */
  readonly kind: 'private' | 'lent' | 'borrowed'
  readonly #segments: Int32Array[]
  /**
   * The peer that owns each column. A free column keeps its old contents until the next owner writes it. The last
   * column is never free.
   */
  readonly #owners: (Owner | undefined)[] = []

  constructor(bits: number, shared?: { readonly kind: 'lent' | 'borrowed'; readonly rows: Int32Array }) {
    const length = 2 ** (bits - SEGMENT_BITS)
    const rows = shared?.rows ?? NO_ROWS
    const words = rows.length / length
    this.bits = bits
    this.kind = shared?.kind ?? 'private'
    this.#segments = Array.from({ length }, (_, index) => rows.subarray(index * words, (index + 1) * words))
  }

  get isEmpty(): boolean {
    return this.#owners.length === 0
  }

  get bytes(): number {
    return this.#segments.reduce((sum, { byteLength }) => sum + byteLength, 0)
  }

  /** Assigns a free column to `owner` and returns it. Write a segment of it before `readSegment` or `setPosition` uses that segment. */
  allocate(owner: Owner): number {
    const free = this.#owners.indexOf(undefined)
    const column = free === -1 ? this.#owners.length : free
    this.#owners[column] = owner
    return column
  }

  /** Sets the owner of a shared table's column. `match` ignores a column without one. */
  assign(column: number, owner: Owner | undefined): void {
    if (owner !== undefined) this.#owners[column] = owner
  }

  release(column: number): void {
    const owners = this.#owners
    owners[column] = undefined
    while (owners.length > 0 && owners.at(-1) === undefined) owners.pop()
  }

  /** Call before a shared table's memory is unmapped. A later access throws, instead of crashing the process. */
  close(): void {
    this.#segments.length = 0
  }

  /** Writes one segment of a column. `words` has one bit per position, lowest first. */
  writeSegment(column: number, index: number, words: Uint32Array): void {
    this.#requireWritable()
    const rows = this.kind === 'private' ? this.#resized(index) : (this.#segments[index] as Int32Array)
    const rowWords = rows.length / SEGMENT_ROWS
    const shift = 8 * (column & 3)
    const others = ~(0xff << shift)
    for (let row = 0, at = column >>> 2; row < SEGMENT_ROWS; row++, at += rowWords) {
      const byte = ((words[row >>> 2] as number) >>> (8 * (row & 3))) & 0xff
      rows[at] = ((rows[at] as number) & others) | (byte << shift)
    }
  }

  readSegment(column: number, index: number): Uint32Array {
    const rows = this.#segments[index] as Int32Array
    const rowWords = rows.length / SEGMENT_ROWS
    const shift = 8 * (column & 3)
    const words = new Uint32Array(SEGMENT_ROWS / 4)
    for (let row = 0, at = column >>> 2; row < SEGMENT_ROWS; row++, at += rowWords) {
      const byte = ((rows[at] as number) >>> shift) & 0xff
      words[row >>> 2] = (words[row >>> 2] as number) | (byte << (8 * (row & 3)))
    }
    return words
  }

  /** Sets or clears one position. Returns false if it already had that value. */
  setPosition(column: number, position: number, isSet: boolean): boolean {
    this.#requireWritable()
    const rows = this.#segments[position >>> SEGMENT_BITS] as Int32Array
    const at = ((position >>> 3) % SEGMENT_ROWS) * (rows.length / SEGMENT_ROWS) + (column >>> 2)
    const bit = 1 << (8 * (column & 3) + (position & 7))
    const word = rows[at] as number
    if (((word & bit) !== 0) === isSet) return false
    rows[at] = word ^ bit
    return true
  }

  /** Appends the owners whose columns have all positions of the hash. This inlines `positionsOf`. */
  match(low: number, high: number, into: Owner[]): void {
    const segments = this.#segments
    const rows = segments[(low >>> SEGMENT_BITS) & (segments.length - 1)] as Int32Array
    const rowWords = (rows.length / SEGMENT_ROWS) | 0
    const block = (low >>> 3) & (SEGMENT_ROWS - BLOCK_ROWS)
    const a = rowStart(block, low, rowWords)
    const b = rowStart(block, high, rowWords)
    const c = rowStart(block, high >>> 10, rowWords)
    const d = rowStart(block, high >>> 20, rowWords)
    for (let word = 0; word < rowWords; word++) {
      // Independent loads cost less than a branch after each one.
      let found =
        bitsAt(rows, a + word, low) &
        bitsAt(rows, b + word, high) &
        bitsAt(rows, c + word, high >>> 10) &
        bitsAt(rows, d + word, high >>> 20)
      if (found === 0) continue
      const third = thirdLane(low, high)
      for (let shift = 0; shift < 30; shift += 10)
        found &= bitsAt(rows, rowStart(block, third >>> shift, rowWords) + word, third >>> shift)
      for (; found !== 0; found &= found - 1) {
        const owner = this.#owners[4 * word + ((31 - Math.clz32(found & -found)) >>> 3)]
        if (owner !== undefined) into.push(owner)
      }
    }
  }

  #requireWritable(): void {
    if (this.kind === 'borrowed') throw new Error('a borrowed Bloom filter must not be written')
  }

  /** Returns the segment, widened or narrowed to the current number of columns. */
  #resized(index: number): Int32Array {
    const old = this.#segments[index] as Int32Array
    const oldWords = old.length / SEGMENT_ROWS
    const rowWords = rowWordsFor(this.#owners.length)
    if (rowWords === oldWords) return old
    const rows = new Int32Array(SEGMENT_ROWS * rowWords)
    const kept = Math.min(oldWords, rowWords)
    for (let row = 0; row < SEGMENT_ROWS; row++)
      for (let word = 0; word < kept; word++)
        rows[row * rowWords + word] = old[row * oldWords + word] as number
    this.#segments[index] = rows
    return rows
  }
}

/** Returns the index of the first word of the row that holds position `offset` (low ten bits) of the block at row `block`. */
function rowStart(block: number, offset: number, rowWords: number): number {
  return (block | ((offset >>> 3) & (BLOCK_ROWS - 1))) * rowWords
}

/** Returns the bit at `offset` of four columns, as the lowest bit of each byte. */
function bitsAt(rows: Int32Array, at: number, offset: number): number {
  return ((rows[at] as number) >> (offset & 7)) & 0x01010101
}

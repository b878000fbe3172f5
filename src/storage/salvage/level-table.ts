/*
 * LevelDB's table format (its doc/table_format.md): data blocks, a filter block, a block that locates the filter, an index block that
 * locates the data blocks, and a footer that locates those two. Each block is followed by its compression type (1 byte) and a checksum (4).
 */
import { decompress, fixed32, LevelReader, parses, varints } from './level-bytes.ts'
import { checksumOf, correctBit, findChecksum } from './level-checksum.ts'

export const TRAILER_BYTES = 5
const HANDLES_BYTES = 40
const MAGIC = Buffer.from('57fb808b247547db', 'hex')
export const FOOTER_BYTES = HANDLES_BYTES + MAGIC.length
const SNAPPY = 1
export const KEY_SUFFIX_BYTES = 8

export interface BlockHandle {
  readonly offset: number
  readonly size: number
}

export interface TableEntry {
  /** In a data block an internal key: the store's key, a type (1 byte: 0 delete, 1 put) and a sequence (7). */
  readonly key: Buffer
  readonly value: Buffer
}

/** A table file in memory, which may be damaged anywhere. */
export class Table {
  readonly #bytes: Buffer
  /** By offset, the contents of intact index blocks. With long keys, one takes hundreds of milliseconds to decompress. */
  readonly #listed = new Map<number, BlockHandle[]>()

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  get isIntact(): boolean {
    const isIntact = (block: BlockHandle): boolean => this.isBlockIntact(block)
    return this.#footer()?.every(block => isIntact(block) && this.#listedIn(block).every(isIntact)) === true
  }

  /** Undefined if the footer is damaged. */
  get indexBlock(): BlockHandle | undefined {
    return this.#footer()?.[1]
  }

  isBlockIntact(block: BlockHandle): boolean {
    return this.#check(block, (data, checksum) => checksumOf(data) === checksum)
  }

  /** Returns true if the block is intact after the correction of at most one bit. */
  correct(block: BlockHandle): boolean {
    return this.#check(block, correctBit)
  }

  /** Returns the data blocks; undefined if the footer or the index is damaged beyond correction. */
  indexedBlocks(): BlockHandle[] | undefined {
    const index = this.indexBlock
    return index !== undefined && this.correct(index) ? this.#listedIn(index) : undefined
  }

  /** Finds blocks of all kinds by their checksums. The last one is the rest of the file, from the first damage on. */
  *scannedBlocks(): Generator<BlockHandle> {
    for (let offset = 0; ;) {
      const length = findChecksum(this.#bytes.subarray(offset))
      yield { offset, size: length === undefined ? this.#bytes.length - offset : length - 1 }
      if (length === undefined) return
      offset += length - 1 + TRAILER_BYTES
    }
  }

  /** Returns a block's entries up to the first malformed one. */
  read({ offset, size }: BlockHandle): { readonly entries: TableEntry[]; readonly isWhole: boolean } {
    const stored = this.#bytes.subarray(offset, offset + size)
    const { bytes, isWhole } =
      this.#bytes[offset + size] === SNAPPY ? decompress(stored) : { bytes: stored, isWhole: true }
    const entries: TableEntry[] = []
    const isParsed = parses(() => {
      // A block ends with the offsets of the entries that share no key prefix, and their count.
      const end = bytes.length - 4 * (bytes.readUInt32LE(bytes.length - 4) + 1)
      const reader = new LevelReader(isWhole && end >= 0 ? bytes.subarray(0, end) : bytes)
      for (let key = Buffer.alloc(0); !reader.isAtEnd;) {
        const [shared, added, valueLength] = [reader.varint(), reader.varint(), reader.varint()]
        if (shared > key.length || shared + added < KEY_SUFFIX_BYTES) throw new RangeError('invalid key')
        key = Buffer.concat([key.subarray(0, shared), reader.bytes(added)])
        entries.push({ key, value: reader.bytes(valueLength) })
      }
    })
    return { entries, isWhole: isWhole && isParsed }
  }

  #check({ offset, size }: BlockHandle, test: (data: Buffer, checksum: number) => boolean): boolean {
    if (offset + size + TRAILER_BYTES > this.#bytes.length) return false
    const end = offset + size + 1
    return test(this.#bytes.subarray(offset, end), this.#bytes.readUInt32LE(end))
  }

  #footer(): BlockHandle[] | undefined {
    if (!this.#bytes.subarray(-MAGIC.length).equals(MAGIC)) return undefined
    const reader = new LevelReader(this.#bytes.subarray(-FOOTER_BYTES))
    const handles: BlockHandle[] = []
    return parses(() => handles.push(readHandle(reader), readHandle(reader))) ? handles : undefined
  }

  #listedIn(block: BlockHandle): BlockHandle[] {
    const handles =
      this.#listed.get(block.offset) ??
      this.read(block).entries.map(({ value }) => readHandle(new LevelReader(value)))
    this.#listed.set(block.offset, handles)
    return handles
  }
}

export function readHandle(reader: LevelReader): BlockHandle {
  return { offset: reader.varint(), size: reader.varint() }
}

/** Builds the bytes that, appended to a table file, give it replacement blocks and a new index. The table then has no filter. */
export class TableAppendix {
  readonly #parts: Buffer[] = []
  readonly #index: TableEntry[] = []
  #offset: number

  constructor(tableSize: number) {
    this.#offset = tableSize
  }

  /** Adds the next data block. It is written unless the file already has it at `existing`. */
  add(entries: readonly TableEntry[], existing?: BlockHandle): void {
    const last = entries.at(-1)
    if (last === undefined) return
    const { offset, size } = existing ?? this.#write(entries)
    this.#index.push({ key: last.key, value: varints(offset, size) })
  }

  finish(): Buffer {
    const handles = [this.#write([]), this.#write(this.#index)].map(({ offset, size }) =>
      varints(offset, size),
    )
    return Buffer.concat([...this.#parts, Buffer.concat(handles, HANDLES_BYTES), MAGIC])
  }

  #write(entries: readonly TableEntry[]): BlockHandle {
    const encoded = entries.map(({ key, value }) =>
      Buffer.concat([varints(0, key.length, value.length), key, value]),
    )
    const starts = [0]
    for (const { length } of encoded.slice(0, -1)) starts.push((starts.at(-1) as number) + length)
    const uncompressed = Buffer.of(0)
    const data = Buffer.concat([...encoded, ...starts.map(fixed32), fixed32(starts.length), uncompressed])
    const handle = { offset: this.#offset, size: data.length - 1 }
    this.#parts.push(data, fixed32(checksumOf(data)))
    this.#offset += handle.size + TRAILER_BYTES
    return handle
  }
}

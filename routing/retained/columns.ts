/** Columns of values by row number. No operation takes time in proportion to the number of rows. */

type Column = Uint8Array | Uint16Array | Int32Array | Uint32Array | Float64Array

/** Up to this size a column grows by copying. */
const COPIED_BYTES_MAX = 4 * 1024 * 1024
/** Address space that a larger column reserves. Only the part in use takes memory. */
const RESERVED_BYTES = 2 ** 31

/** Returns a column with the same values and at least `lengthMin` rows. New rows are 0. The old column must not be used again. */
export function grown<T extends Column>(column: T, lengthMin: number): T {
  if (lengthMin <= column.length) return column
  const Type = column.constructor as new (buffer: ArrayBuffer, offset: number, length: number) => T
  const length = Math.ceil(lengthMin * 1.25)
  const bytes = length * column.BYTES_PER_ELEMENT
  const buffer = column.buffer as ArrayBuffer
  if (buffer.resizable) {
    buffer.resize(bytes)
    return new Type(buffer, 0, length)
  }
  const options = bytes > COPIED_BYTES_MAX ? { maxByteLength: RESERVED_BYTES } : undefined
  const copy = new Type(new ArrayBuffer(bytes, options), 0, length)
  copy.set(column)
  return copy
}

/** Compaction starts when deleted values take more than this and more than the live ones. */
const GARBAGE_BYTES_MIN = 64 * 1024
/** Up to this length, a loop copies faster than a native call. */
const LOOP_BYTES_MAX = 32
const PAGE_BITS = 20
const PAGE_BYTES = 1 << PAGE_BITS

/** Append-only memory in pages. No value spans two pages. The first page grows gradually, so that a small arena stays small. */
class Arena {
  end = 0
  readonly #pages = [Buffer.alloc(0)]

  pageAt(address: number): Buffer {
    return this.#pages[address >>> PAGE_BITS] as Buffer
  }

  /** Returns the address of the copy. */
  append(source: Uint8Array, start: number, end: number): number {
    const length = end - start
    const pages = this.#pages
    if (this.end + length >= pages.length * PAGE_BYTES) {
      this.end = pages.length * PAGE_BYTES
      pages.push(Buffer.alloc(PAGE_BYTES))
    } else if (pages.length === 1 && this.end + length > this.pageAt(0).length) {
      pages[0] = Buffer.concat(pages, Math.min(PAGE_BYTES, 2 * (this.end + length)))
    }
    const address = this.end
    const page = this.pageAt(address)
    if (length > LOOP_BYTES_MAX) page.set(source.subarray(start, end), offsetOf(address))
    else
      for (let from = start, to = offsetOf(address); from < end; from++, to++)
        page[to] = source[from] as number
    this.end += length
    return address
  }
}

function offsetOf(address: number): number {
  return address & (PAGE_BYTES - 1)
}

/** Byte strings of up to 65,535 bytes. Compaction is incremental: each `set` moves some rows to a new arena. */
export class BytesColumn {
  /** Total length of the values. */
  byteCount = 0
  #addresses = new Uint32Array()
  #lengths = new Uint16Array()
  #arena = new Arena()
  /** Holds the rows below `#movedRows` during a compaction. */
  #nextArena = new Arena()
  #movedRows = 0

  /** Sets the row's value to a copy of `bytes` from `start` to `end`. */
  set(row: number, bytes: Uint8Array, start: number, end: number): void {
    if (row >= this.#addresses.length) {
      this.#addresses = grown(this.#addresses, row + 1)
      this.#lengths = grown(this.#lengths, row + 1)
    }
    this.byteCount += end - start - this.lengthOf(row)
    this.#addresses[row] = this.#arenaOf(row).append(bytes, start, end)
    this.#lengths[row] = end - start
    const garbageBytes = this.#arena.end - this.byteCount
    if (this.#movedRows > 0 || garbageBytes > Math.max(GARBAGE_BYTES_MIN, this.byteCount))
      this.#compact(8 * (end - start + 1))
  }

  delete(row: number): void {
    if (row < this.#lengths.length) this.trimStart(row, this.lengthOf(row))
  }

  trimStart(row: number, count: number): void {
    this.#addresses[row] = (this.#addresses[row] as number) + count
    this.#lengths[row] = this.lengthOf(row) - count
    this.byteCount -= count
  }

  /** Returns the buffer that has the row's value at `startOf(row)`. Both are valid until the next `set`. */
  bufferOf(row: number): Buffer {
    return this.#arenaOf(row).pageAt(this.#addresses[row] as number)
  }

  startOf(row: number): number {
    return offsetOf(this.#addresses[row] as number)
  }

  lengthOf(row: number): number {
    return this.#lengths[row] as number
  }

  copyOf(row: number): Buffer {
    const start = this.startOf(row)
    const copy = Buffer.allocUnsafe(this.lengthOf(row))
    this.bufferOf(row).copy(copy, 0, start, start + copy.length)
    return copy
  }

  #arenaOf(row: number): Arena {
    return row < this.#movedRows ? this.#nextArena : this.#arena
  }

  #compact(bytesMax: number): void {
    for (let bytes = 0; bytes < bytesMax && this.#movedRows < this.#addresses.length; this.#movedRows++) {
      const row = this.#movedRows
      const start = this.startOf(row)
      this.#addresses[row] = this.#nextArena.append(this.bufferOf(row), start, start + this.lengthOf(row))
      bytes += this.lengthOf(row) + 1
    }
    if (this.#movedRows < this.#addresses.length) return
    this.#arena = this.#nextArena
    this.#nextArena = new Arena()
    this.#movedRows = 0
  }
}

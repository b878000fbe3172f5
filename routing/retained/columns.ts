/** Columns of values by row number. No operation takes time in proportion to the number of rows. */

type Column = Uint8Array | Uint16Array | Int32Array | Uint32Array | Float64Array

/** Up to this size a column grows by copying. */
const COPIED_BYTES_MAX = 4 * 1024 * 1024
/** Address space that a larger column reserves. Only the part in use takes memory. */
const RESERVED_BYTES = 2 ** 32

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

/** An append-only buffer. */
class Arena {
  bytes = Buffer.alloc(0)
  end = 0

  /** Returns the offset of the copy. */
  append(source: Uint8Array, start: number, end: number): number {
    const offset = this.end
    this.end += end - start
    if (this.end > this.bytes.length) {
      const { buffer, length } = grown(new Uint8Array(this.bytes.buffer, 0, this.bytes.length), this.end)
      this.bytes = Buffer.from(buffer, 0, length)
    }
    const { bytes } = this
    if (end - start > LOOP_BYTES_MAX) bytes.set(source.subarray(start, end), offset)
    else for (let from = start, to = offset; from < end; from++, to++) bytes[to] = source[from] as number
    return offset
  }
}

/** Byte strings of up to 65,535 bytes. Compaction is incremental: each `set` moves some rows to a new arena. */
export class BytesColumn {
  #starts = new Uint32Array()
  #lengths = new Uint16Array()
  #arena = new Arena()
  /** Holds the rows below `#movedRows` during a compaction. */
  #nextArena = new Arena()
  #movedRows = 0
  #byteCount = 0

  /** Total length of the values. */
  get byteCount(): number {
    return this.#byteCount
  }

  /** Sets the row's value to a copy of `bytes` from `start` to `end`. */
  set(row: number, bytes: Uint8Array, start: number, end: number): void {
    if (row >= this.#starts.length) {
      this.#starts = grown(this.#starts, row + 1)
      this.#lengths = grown(this.#lengths, row + 1)
    }
    this.#byteCount += end - start - this.lengthOf(row)
    this.#starts[row] = this.#arenaOf(row).append(bytes, start, end)
    this.#lengths[row] = end - start
    const garbageBytes = this.#arena.end - this.#byteCount
    if (this.#movedRows > 0 || garbageBytes > Math.max(GARBAGE_BYTES_MIN, this.#byteCount))
      this.#compact(8 * (end - start + 1))
  }

  delete(row: number): void {
    if (row < this.#lengths.length) this.trimStart(row, this.lengthOf(row))
  }

  trimStart(row: number, count: number): void {
    this.#starts[row] = this.startOf(row) + count
    this.#lengths[row] = this.lengthOf(row) - count
    this.#byteCount -= count
  }

  /** Returns the buffer that has the row's value at `startOf(row)`. Both are valid until the next `set`. */
  bufferOf(row: number): Buffer {
    return this.#arenaOf(row).bytes
  }

  startOf(row: number): number {
    return this.#starts[row] as number
  }

  lengthOf(row: number): number {
    return this.#lengths[row] as number
  }

  copyOf(row: number): Buffer {
    const start = this.startOf(row)
    return Buffer.from(this.bufferOf(row).subarray(start, start + this.lengthOf(row)))
  }

  #arenaOf(row: number): Arena {
    return row < this.#movedRows ? this.#nextArena : this.#arena
  }

  #compact(bytesMax: number): void {
    for (let bytes = 0; bytes < bytesMax && this.#movedRows < this.#starts.length;) {
      const row = this.#movedRows++
      const start = this.startOf(row)
      this.#starts[row] = this.#nextArena.append(this.#arena.bytes, start, start + this.lengthOf(row))
      bytes += this.lengthOf(row) + 1
    }
    if (this.#movedRows < this.#starts.length) return
    this.#arena = this.#nextArena
    this.#nextArena = new Arena()
    this.#movedRows = 0
  }
}

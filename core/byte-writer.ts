/** Writes big-endian numbers and length-prefixed strings to a buffer that grows as needed. */
export class ByteWriter {
  #buffer: Buffer
  #length = 0

  /** The default capacity is small enough to come from Node's buffer pool. */
  constructor(capacity = 512) {
    this.#buffer = Buffer.allocUnsafe(capacity)
  }

  get length(): number {
    return this.#length
  }

  /** Writes the low 8 bits. */
  uint8(value: number): this {
    this.reserve(1).#buffer[this.#length++] = value
    return this
  }

  uint16(value: number): this {
    this.#length = this.reserve(2).#buffer.writeUInt16BE(value, this.#length)
    return this
  }

  /** Writes the low 32 bits of a signed or unsigned value. */
  uint32(value: number): this {
    this.#length = this.reserve(4).#buffer.writeUInt32BE(value >>> 0, this.#length)
    return this
  }

  /** Writes a non-negative safe integer. */
  uint64(value: number): this {
    return this.uint32(Math.floor(value / 2 ** 32)).uint32(value)
  }

  bigUint64(value: bigint): this {
    this.#length = this.reserve(8).#buffer.writeBigUInt64BE(value, this.#length)
    return this
  }

  double(value: number): this {
    this.#length = this.reserve(8).#buffer.writeDoubleBE(value, this.#length)
    return this
  }

  /** Writes UTF-8 after a length of `lengthBytes` bytes. Throws if the length does not fit. */
  text(text: string, lengthBytes: 1 | 2 | 4 = 2): this {
    // UTF-8 needs at most three bytes per UTF-16 unit, so most strings fit without being measured.
    if (this.#length + lengthBytes + 3 * text.length > this.#buffer.length)
      this.reserve(lengthBytes + Buffer.byteLength(text))
    const written = this.#buffer.write(text, this.#length + lengthBytes)
    this.#length = this.#buffer.writeUIntBE(written, this.#length, lengthBytes) + written
    return this
  }

  raw(bytes: Uint8Array): this {
    this.reserve(bytes.length).#buffer.set(bytes, this.#length)
    this.#length += bytes.length
    return this
  }

  /** Writes each item, without a count. */
  list<T>(items: Iterable<T>, write: (writer: this, item: T) => unknown): this {
    for (const item of items) write(this, item)
    return this
  }

  /** Overwrites an unsigned integer of `byteCount` bytes that was written before. */
  patch(at: number, value: number, byteCount: number): void {
    this.#buffer.writeUIntBE(value, at, byteCount)
  }

  /** Discards everything after the first `length` bytes. */
  truncate(length: number): void {
    this.#length = length
  }

  /** Returns a view of the written bytes, valid until `truncate`. */
  bytes(): Uint8Array {
    return new Uint8Array(this.#buffer.buffer, this.#buffer.byteOffset, this.#length)
  }

  /** Ensures capacity for `count` more bytes. */
  reserve(count: number): this {
    const needed = this.#length + count
    if (needed <= this.#buffer.length) return this
    const larger = Buffer.allocUnsafe(Math.max(needed, this.#buffer.length * 2))
    this.#buffer.copy(larger, 0, 0, this.#length)
    this.#buffer = larger
    return this
  }
}

/** One shared instance, because capturing a stack trace would make invalid input expensive. */
const MALFORMED = new Error('malformed input')

/** Rejects the input that is being read. Call it only within `ByteReader.readAll`. */
export function malformed(): never {
  throw MALFORMED
}

/** Reads untrusted bytes in the format of `ByteWriter`. Reads throw on truncated or invalid input, so they belong within `readAll`. */
export class ByteReader {
  protected readonly buffer: Buffer
  protected at = 0
  readonly #input: Uint8Array

  constructor(input: Uint8Array) {
    this.#input = input
    this.buffer = Buffer.isBuffer(input) ? input : Buffer.from(input.buffer, input.byteOffset, input.length)
  }

  /** Returns the result of `read`, or undefined if the input is malformed or not fully consumed. */
  readAll<T>(read: (reader: this) => T): T | undefined {
    try {
      const result = read(this)
      return this.isAtEnd ? result : undefined
    } catch (error) {
      if (error === MALFORMED) return undefined
      throw error
    }
  }

  get isAtEnd(): boolean {
    return this.at === this.buffer.length
  }

  uint8(): number {
    return this.buffer[this.take(1)] as number
  }

  uint16(): number {
    return this.buffer.readUInt16BE(this.take(2))
  }

  uint32(): number {
    return this.buffer.readUInt32BE(this.take(4))
  }

  /** Rejects values above `Number.MAX_SAFE_INTEGER`. */
  uint64(): number {
    const value = this.uint32() * 2 ** 32 + this.uint32()
    return Number.isSafeInteger(value) ? value : malformed()
  }

  bigUint64(): bigint {
    return this.buffer.readBigUInt64BE(this.take(8))
  }

  double(): number {
    return this.buffer.readDoubleBE(this.take(8))
  }

  /** Reads a double that must be finite. */
  finite(): number {
    const value = this.double()
    return Number.isFinite(value) ? value : malformed()
  }

  /** Reads a double that must be a safe integer of at least `min`. */
  integer(min = 0): number {
    const value = this.double()
    return Number.isSafeInteger(value) && value >= min ? value : malformed()
  }

  /** Reads UTF-8 after a length of `lengthBytes` bytes. */
  text(lengthBytes: 1 | 2 | 4 = 2): string {
    const start = this.take(this.buffer.readUIntBE(this.take(lengthBytes), lengthBytes))
    const text = this.buffer.toString('utf8', start, this.at)
    // Decoding turns invalid bytes into U+FFFD, which valid text may contain too.
    const isValid = !text.includes('\ufffd') || Buffer.from(text).equals(this.buffer.subarray(start, this.at))
    return isValid ? text : malformed()
  }

  /** Returns a view of the next `count` bytes. */
  raw(count: number): Uint8Array {
    return this.#input.subarray(this.take(count), this.at)
  }

  /** Returns a view of all remaining bytes. */
  rest(): Uint8Array {
    return this.raw(this.buffer.length - this.at)
  }

  /** Reads `count` items, or without a count, items up to the end of the input. */
  list<T>(read: (reader: this) => T, count?: number): T[] {
    const items: T[] = []
    while (count === undefined ? !this.isAtEnd : items.length < count) items.push(read(this))
    return items
  }

  /** Consumes `count` bytes and returns the offset of the first. */
  protected take(count: number): number {
    const start = this.at
    if (start + count > this.buffer.length) malformed()
    this.at += count
    return start
  }
}

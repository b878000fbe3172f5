/** Reads LevelDB's encodings. Every method throws a `RangeError` if the data ends early. */
export class LevelReader {
  readonly #bytes: Buffer
  at = 0

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  get isAtEnd(): boolean {
    return this.at >= this.#bytes.length
  }

  varint(): number {
    let value = 0
    for (let factor = 1; factor < 2 ** 64; factor *= 128) {
      const byte = this.#bytes.readUInt8(this.at++)
      value += (byte & 0x7f) * factor
      if (byte < 0x80) return value
    }
    throw new RangeError('a number is too long')
  }

  /** Reads a little-endian integer. */
  fixed(length: number): number {
    this.at += length
    return this.#bytes.readUIntLE(this.at - length, length)
  }

  /** Returns a view. By default, the length precedes the bytes. */
  bytes(length = this.varint()): Buffer {
    if (this.at + length > this.#bytes.length) throw new RangeError('the data is truncated')
    return this.#bytes.subarray(this.at, (this.at += length))
  }
}

export function varints(...values: number[]): Buffer {
  const bytes: number[] = []
  for (let value of values) {
    for (; value >= 0x80; value = Math.floor(value / 0x80)) bytes.push((value % 0x80) | 0x80)
    bytes.push(value)
  }
  return Buffer.from(bytes)
}

export function fixed32(value: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32LE(value)
  return bytes
}

/** Runs a parser of possibly damaged data. Returns false if it stopped with a `RangeError`. */
export function parses(parse: () => void): boolean {
  try {
    parse()
    return true
  } catch (error) {
    if (error instanceof RangeError) return false
    throw error
  }
}

/** Snappy's best case is 64 bytes from a copy of 3. */
const SNAPPY_RATIO_MAX = 22
const elements = { literal: 0, shortCopy: 1, copy: 2 } as const

/** Decompresses Snappy. Unlike the libraries, it also returns the output up to the point where damaged input stops making sense. */
export function decompress(input: Buffer): { readonly bytes: Buffer; readonly isWhole: boolean } {
  const reader = new LevelReader(input)
  let output = Buffer.alloc(0)
  let end = 0
  const isParsed = parses(() => {
    output = Buffer.alloc(Math.min(reader.varint(), SNAPPY_RATIO_MAX * input.length))
    while (!reader.isAtEnd) {
      const tag = reader.fixed(1)
      const [type, size] = [tag & 3, tag >> 2]
      if (type === elements.literal) {
        const literal = reader.bytes(1 + (size < 60 ? size : reader.fixed(size - 59)))
        output.set(literal, end)
        end += literal.length
        continue
      }
      const isShort = type === elements.shortCopy
      const length = isShort ? 4 + (size & 7) : 1 + size
      const distance = isShort
        ? (size >> 3) * 256 + reader.fixed(1)
        : reader.fixed(type === elements.copy ? 2 : 4)
      if (distance === 0 || distance > end || end + length > output.length)
        throw new RangeError('invalid copy')
      repeatBytes(output, end, distance, length)
      end += length
    }
  })
  return { bytes: output.subarray(0, end), isWhole: isParsed && end === output.length }
}

/** Copies `length` bytes from `distance` before `at`. If the ranges overlap, the bytes repeat. */
function repeatBytes(output: Uint8Array, at: number, distance: number, length: number): void {
  for (let i = at; i < at + length; i++) output[i] = output[i - distance] as number
}

// Protobuf wire types.
const VARINT = 0
const FIXED64 = 1
const DELIMITED = 2
const FIXED32 = 5

/** Reads protobuf fields sequentially. Reading a truncated value throws. */
export class ProtobufReader {
  /** Offset of the next byte. */
  at = 0
  readonly #bytes: Buffer
  #wireType = VARINT

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  /** Returns the next field's number. The caller must then read or skip its value. */
  field(): number {
    const tag = this.number()
    this.#wireType = tag & 7
    return tag >>> 3
  }

  /** Reads an integer from 0 to 2^53. */
  number(): number {
    let value = 0
    for (let unit = 1; ; unit *= 0x80) {
      const byte = this.#byte()
      value += (byte & 0x7f) * unit
      if (byte < 0x80) return value
    }
  }

  /** Reads an int64 as a decimal string. */
  longNumber(): string {
    let value = 0n
    for (let shift = 0n; ; shift += 7n) {
      const byte = this.#byte()
      value |= BigInt(byte & 0x7f) << shift
      if (byte < 0x80) return String(BigInt.asIntN(64, value))
    }
  }

  binary(): Buffer {
    const end = this.end()
    const start = this.at
    this.at = end
    return this.#bytes.subarray(start, end)
  }

  /** Reads a length prefix and returns the end offset of the delimited value. */
  end(): number {
    const length = this.number()
    const end = this.at + length
    if (this.#wireType !== DELIMITED || end > this.#bytes.length) throw truncated()
    return end
  }

  skip(): void {
    if (this.#wireType === VARINT) this.number()
    else if (this.#wireType === DELIMITED) this.at = this.end()
    else if (this.#wireType === FIXED64) this.at += 8
    else if (this.#wireType === FIXED32) this.at += 4
    else throw truncated()
  }

  #byte(): number {
    const byte = this.#bytes[this.at]
    if (byte === undefined) throw truncated()
    this.at++
    return byte
  }
}

function truncated(): Error {
  return new Error('an etcd response is truncated')
}

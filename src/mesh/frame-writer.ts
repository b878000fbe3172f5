import { limits } from '../../core/limits.ts'

const LENGTH_BYTES = 4
const NO_BYTES = new Uint8Array(0)

/** A chunk fits in one muxer frame. */
const CHUNK_BYTES = 65_504
/** Size up to which `pushPiece` extends a frame: large enough to amortize its header, small enough to be rarely split across reads. */
const PIECES_BYTES_MAX = 16 * 1024
/** Minimum size of the first chunk, small so that a quiet stream uses little memory. Further chunks double, up to `CHUNK_BYTES`. */
const FIRST_CHUNK_BYTES = 4_094

/**
 * Queues a stream's outgoing frames, length-prefixed, in chunks that are sent as large contiguous writes.
 *
 * A frame begun by `pushPiece` stays open until another frame begins or `flush` is called, unless it exceeds `PIECES_BYTES_MAX`.
 * An open frame's pieces are copied lazily, so that pieces that are adjacent in their source need only one copy.
 *
 * After the sink returns false, nothing is written until `resume`; the queue is bounded by `limits.peerQueueBytesMax`.
 * Bytes passed to the sink are never overwritten, so the sink may keep a reference.
 */
export class FrameWriter {
  readonly #sink: (bytes: Uint8Array) => boolean
  readonly #onDrain: () => void
  readonly #full: Uint8Array[] = []
  #fullAt = 0
  #tail: Uint8Array = NO_BYTES
  #tailStart = 0
  #tailEnd = 0
  /** The `head` argument of the frame that `pushPiece` is appending to; undefined if no frame is open. */
  #head: Uint8Array | undefined
  /** Offset of the open frame's length prefix in `#tail`. */
  #frameAt = 0
  /** Offset in `#tail` up to which the open frame may grow. */
  #frameEndMax = 0
  /** Bytes [`#sourceStart`, `#sourceEnd`) of this array are queued pieces that are not yet copied to `#tail`. */
  #source: Uint8Array = NO_BYTES
  #sourceStart = 0
  #sourceEnd = 0
  #queuedBytes = 0
  #blocked = false
  /** After a refused push, `onDrain` is called once the queue is shorter than this; otherwise 0. */
  #drainBelowBytes = 0

  /** `sink` returns false to stop writes until `resume`. `onDrain` signals free space after a refused push. */
  constructor(sink: (bytes: Uint8Array) => boolean, onDrain: () => void) {
    this.#sink = sink
    this.#onDrain = onDrain
  }

  /** Copies the frame into the queue. Returns false if that would exceed the queue limit, or if `highWaterBytes` are queued. */
  push(frame: Uint8Array, highWaterBytes?: number): boolean {
    if (highWaterBytes !== undefined && this.#queuedBytes >= highWaterBytes)
      return this.#refuse(highWaterBytes)
    const { length } = frame
    if (!this.#admit(length + LENGTH_BYTES)) return false
    this.#closeFrame()
    this.#pushLength(length)
    this.#pushBytes(frame)
    return true
  }

  /**
   * Appends [start, end) of `source` to the open frame if it has the same `head` object and enough space, else to a new frame that
   * starts with `head`. Neither array may change before the next `flush`. Returns false if the queue limit would be exceeded.
   */
  pushPiece(head: Uint8Array, source: Uint8Array, start: number, end: number): boolean {
    const bytes = end - start
    if (
      head === this.#head &&
      this.#tailEnd + this.#sourceEnd - this.#sourceStart + bytes <= this.#frameEndMax
    ) {
      if (!this.#admit(bytes)) return false
      if (source === this.#source && start === this.#sourceEnd) {
        this.#sourceEnd = end
        return true
      }
      this.#copyPieces()
    } else {
      const length = head.length + bytes
      if (!this.#admit(LENGTH_BYTES + length)) return false
      this.#closeFrame()
      if (length > PIECES_BYTES_MAX) {
        this.#pushLength(length)
        this.#pushBytes(head)
        this.#pushBytes(source.subarray(start, end))
        return true
      }
      this.#openFrame(head, length)
    }
    this.#source = source
    this.#sourceStart = start
    this.#sourceEnd = end
    return true
  }

  /** Writes as much as the sink accepts. */
  flush(): void {
    if (this.#queuedBytes === 0 && this.#drainBelowBytes === 0) return
    this.#closeFrame()
    while (!this.#blocked && this.#fullAt < this.#full.length) {
      const chunk = this.#full[this.#fullAt] as Uint8Array
      this.#full[this.#fullAt++] = NO_BYTES
      this.#writeToSink(chunk)
    }
    if (this.#fullAt === this.#full.length) {
      if (this.#fullAt > 0) this.#full.length = this.#fullAt = 0
      if (!this.#blocked && this.#tailEnd > this.#tailStart) {
        const start = this.#tailStart
        this.#tailStart = this.#tailEnd
        this.#writeToSink(this.#tail.subarray(start, this.#tailEnd))
      }
    }
    if (this.#queuedBytes < this.#drainBelowBytes) {
      this.#drainBelowBytes = 0
      this.#onDrain()
    }
  }

  /** Call when the sink has drained. */
  resume(): void {
    this.#blocked = false
    this.flush()
  }

  #writeToSink(bytes: Uint8Array): void {
    this.#queuedBytes -= bytes.length
    this.#blocked = true // set first, so that a `resume` from inside the sink is not lost
    if (this.#sink(bytes)) this.#blocked = false
  }

  #admit(bytes: number): boolean {
    if (this.#queuedBytes + bytes > limits.peerQueueBytesMax) return this.#refuse(limits.peerQueueBytesMax)
    this.#queuedBytes += bytes
    return true
  }

  #refuse(limitBytes: number): false {
    this.#drainBelowBytes = Math.max(this.#drainBelowBytes, limitBytes / 2)
    return false
  }

  /** Starts a frame for `pushPiece` within a single chunk, so that it rarely arrives split. */
  #openFrame(head: Uint8Array, length: number): void {
    if (this.#tail.length - this.#tailEnd < LENGTH_BYTES + length) this.#grow(LENGTH_BYTES + length)
    const at = (this.#frameAt = this.#tailEnd)
    this.#head = head
    this.#tail.set(head, at + LENGTH_BYTES)
    this.#tailEnd = at + LENGTH_BYTES + head.length
    this.#frameEndMax = Math.min(this.#tail.length, at + LENGTH_BYTES + PIECES_BYTES_MAX)
  }

  #closeFrame(): void {
    if (this.#head === undefined) return
    this.#copyPieces()
    writeLength(this.#tail, this.#frameAt, this.#tailEnd - this.#frameAt - LENGTH_BYTES)
    this.#head = undefined
  }

  #copyPieces(): void {
    const start = this.#sourceStart
    const end = this.#sourceEnd
    if (end > start) this.#tail.set(this.#source.subarray(start, end), this.#tailEnd)
    this.#tailEnd += end - start
    this.#source = NO_BYTES
    this.#sourceStart = this.#sourceEnd = 0
  }

  #pushLength(length: number): void {
    if (this.#tail.length - this.#tailEnd < LENGTH_BYTES) this.#grow(LENGTH_BYTES)
    writeLength(this.#tail, this.#tailEnd, length)
    this.#tailEnd += LENGTH_BYTES
  }

  #pushBytes(bytes: Uint8Array): void {
    if (bytes.length <= this.#tail.length - this.#tailEnd) {
      this.#tail.set(bytes, this.#tailEnd)
      this.#tailEnd += bytes.length
      return
    }
    for (let at = 0; at < bytes.length;) {
      if (this.#tailEnd === this.#tail.length) this.#grow(1)
      const taken = Math.min(this.#tail.length - this.#tailEnd, bytes.length - at)
      this.#tail.set(bytes.subarray(at, at + taken), this.#tailEnd)
      this.#tailEnd += taken
      at += taken
    }
  }

  #grow(bytesMin: number): void {
    if (this.#tailEnd > this.#tailStart) this.#full.push(this.#tail.subarray(this.#tailStart, this.#tailEnd))
    const bytes = Math.min(CHUNK_BYTES, Math.max(FIRST_CHUNK_BYTES, this.#tail.length * 2, bytesMin))
    this.#tail = Buffer.allocUnsafeSlow(bytes)
    this.#tailStart = this.#tailEnd = 0
  }
}

function writeLength(bytes: Uint8Array, at: number, length: number): void {
  bytes[at] = length >>> 24
  bytes[at + 1] = length >>> 16
  bytes[at + 2] = length >>> 8
  bytes[at + 3] = length
}

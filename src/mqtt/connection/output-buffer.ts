import type { ByteStream } from '../../../core/ports/byte-stream.ts'
import type { BufferPool } from './buffer-pool.ts'
import { WriteBacklog } from './write-backlog.ts'

/** Output that reaches this size is flushed before the end of the tick, unless it is `guarded` and the node may not acknowledge. */
export const OUTPUT_CHUNK_BYTES = 64 * 1024

/** A range of another buffer is sent uncopied only if it is at least 1/4 of that buffer, all of which a slow client keeps in memory. */
const DIRECT_PART = 4
/** A range of another buffer that is shorter than this is copied if it follows other output, which is cheaper than a separate write. */
export const DIRECT_BYTES_MIN = 16 * 1024

/** Further buffers that a stream is using do not return to the pool. The stream of a client that is always behind would keep them all. */
const IN_USE_MAX = 32

/** True if a run of this length may be copied because it is too short, in itself or for its source. */
export function mayCopyRun(source: Uint8Array, byteCount: number): boolean {
  return byteCount < DIRECT_BYTES_MIN || byteCount * DIRECT_PART < source.length
}

/**
 * One connection's output for the current tick: bytes in a pooled buffer, followed by at most one run, a contiguous
 * range of another buffer such as consecutive packets of a network chunk. Extending a run costs nothing per packet; a
 * run is copied when other output follows it or it is too short for its own write.
 *
 * `guarded` marks output that a suspended node must not send (PROTOCOL 3.1). The connection checks it before flushing.
 */
export class OutputBuffer {
  guarded = false
  /** Set from a write that found the stream still busy, until the stream is empty. */
  backlog: WriteBacklog | undefined
  #buffer: Buffer | undefined
  #bufferLength = 0
  #runSource: Uint8Array | undefined
  #runStart = 0
  #runEnd = 0
  /** Pooled buffers that the stream may still be using. */
  #inUse: Buffer[] | undefined
  readonly #pool: BufferPool

  constructor(pool: BufferPool) {
    this.#pool = pool
  }

  get length(): number {
    return this.#bufferLength + this.#runEnd - this.#runStart
  }

  /** True if the stream may still be using buffers from an earlier flush. */
  get isLending(): boolean {
    return this.#inUse !== undefined || this.backlog !== undefined
  }

  append(bytes: Uint8Array): void {
    const at = this.length
    this.reserve(bytes.length).set(bytes, at)
  }

  /** True if appending this range would force a long range from an earlier `appendRun` to be copied, so flushing first is cheaper. */
  wouldCopy(source: Uint8Array, start: number): boolean {
    const isNext = source === this.#runSource && start === this.#runEnd
    return !isNext && this.#runEnd - this.#runStart >= DIRECT_BYTES_MIN
  }

  /** Appends [start, end) of `source`, which must not change. */
  appendRun(source: Uint8Array, start: number, end: number): void {
    if (source === this.#runSource && start === this.#runEnd) {
      this.#runEnd = end
      return
    }
    if (this.#runSource !== undefined) this.#copyRun()
    this.#runSource = source
    this.#runStart = start
    this.#runEnd = end
  }

  /** Reserves `byteCount` bytes at the current `length`, counts them as written, and returns the buffer. */
  reserve(byteCount: number): Buffer {
    if (this.#runSource !== undefined) this.#copyRun()
    const needed = this.#bufferLength + byteCount
    let buffer = this.#buffer
    if (buffer === undefined) {
      buffer = this.#buffer = this.#pool.take(needed)
    } else if (buffer.length < needed) {
      const larger = this.#pool.take(Math.max(needed, buffer.length * 2))
      larger.set(buffer.subarray(0, this.#bufferLength))
      this.#pool.release(buffer)
      buffer = this.#buffer = larger
    }
    this.#bufferLength = needed
    return buffer
  }

  /** With `sharesRun`, a run gets a write of its own even if it is short. */
  flushTo(stream: ByteStream, sharesRun = false): void {
    if (stream.pendingBytes === 0) this.reclaim()
    else this.backlog ??= new WriteBacklog()
    const run = this.#runSource
    let direct: Uint8Array | undefined
    if (run !== undefined) {
      const runBytes = this.#runEnd - this.#runStart
      const isWorthIt = sharesRun || runBytes >= DIRECT_BYTES_MIN || this.#bufferLength === 0
      if (isWorthIt && runBytes * DIRECT_PART >= run.length)
        direct = run.subarray(this.#runStart, this.#runEnd)
      else this.#copyRun()
    }
    const buffer = this.#buffer
    if (buffer !== undefined) {
      this.#write(stream, buffer.subarray(0, this.#bufferLength))
      if (stream.pendingBytes === 0 || stream.isInProcess === true) this.#pool.release(buffer)
      else if ((this.#inUse ??= []).length < IN_USE_MAX) this.#inUse.push(buffer)
    }
    if (direct !== undefined) this.#write(stream, direct)
    this.#forget()
  }

  /** Call only while the stream has no pending bytes. */
  reclaim(): void {
    if (this.#inUse !== undefined) for (const buffer of this.#inUse) this.#pool.release(buffer)
    this.#inUse = undefined
    this.backlog = undefined
  }

  discard(): void {
    if (this.#buffer !== undefined) this.#pool.release(this.#buffer)
    this.#forget()
  }

  #write(stream: ByteStream, bytes: Uint8Array): void {
    this.backlog?.add(bytes)
    stream.write(bytes)
  }

  #copyRun(): void {
    const source = this.#runSource as Uint8Array
    const start = this.#runStart
    const end = this.#runEnd
    const at = this.#bufferLength
    this.#runSource = undefined
    this.#runStart = this.#runEnd = 0
    this.reserve(end - start).set(source.subarray(start, end), at)
  }

  #forget(): void {
    this.#buffer = undefined
    this.#bufferLength = 0
    this.#runSource = undefined
    this.#runStart = this.#runEnd = 0
    this.guarded = false
  }
}

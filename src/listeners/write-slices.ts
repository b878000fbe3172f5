/**
 * TLS encrypts a whole write at once, so a slow client would keep its own copy of a payload that all receivers share. Large writes
 * therefore reach the TLS engine in slices, each after the previous one has been sent.
 */
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'

/** One TLS record. */
const SLICE_BYTES_MIN = 16 * 1024
/**
 * Node sends one slice per socket and event loop turn, so slices are large while few sockets are writing: they divide this size among them.
 */
const SLICES_BYTES = 2 * 1024 * 1024
/** A slice is at least this share of a socket's output so far, so that many slow devices do not throttle a busy consumer. */
const OUTPUT_SHARE = 1 / 256

type WriteCallback = (error?: Error | null) => void

/** Views of the bytes that wait for the TLS engine. */
export class UnsentBytes {
  byteCount = 0
  readonly #chunks: Uint8Array[] = []

  push(chunk: Uint8Array): void {
    this.#chunks.push(chunk)
    this.byteCount += chunk.length
  }

  /** Removes and returns the first `bytesMax` bytes, or all if there are fewer. */
  take(bytesMax: number): Uint8Array[] {
    const slice: Uint8Array[] = []
    let left = Math.min(bytesMax, this.byteCount)
    this.byteCount -= left
    while (left > 0) {
      const chunk = this.#chunks.shift()!
      if (chunk.length > left) this.#chunks.unshift(chunk.subarray(left))
      slice.push(chunk.subarray(0, left))
      left -= chunk.length
    }
    return slice
  }
}

let writingSockets = 0
/** The bytes that each socket has written in slices. Node's `bytesWritten` can throw when it is read during a write. */
const slicedBytes = new WeakMap<Socket, number>()

/** Call before a write of `byteCount` bytes. Once a TLS socket has more than a slice to send, all its further writes are sliced. */
export function sliceLargeWrites(socket: Socket, byteCount: number): void {
  if (!(socket instanceof TLSSocket) || socket.writableLength + byteCount <= SLICE_BYTES_MIN) return
  socket._write = writeOne
  socket._writev = writeMany
}

function writeOne(this: Socket, chunk: Uint8Array, encoding: BufferEncoding, done: WriteCallback): void {
  if (chunk.length <= SLICE_BYTES_MIN) TLSSocket.prototype._write.call(this, chunk, encoding, done)
  else writeMany.call(this, [{ chunk }], done)
}

function writeMany(this: Socket, chunks: { chunk: Uint8Array | string }[], done: WriteCallback): void {
  const unsent = new UnsentBytes()
  for (const { chunk } of chunks) unsent.push(typeof chunk === 'string' ? Buffer.from(chunk) : chunk)
  const outputBytes = (slicedBytes.get(this) ?? 0) + unsent.byteCount
  slicedBytes.set(this, outputBytes)
  const bytesMin = Math.max(SLICE_BYTES_MIN, outputBytes * OUTPUT_SHARE)
  const writeNext: WriteCallback = error => {
    if (error || unsent.byteCount === 0 || this.destroyed) {
      writingSockets--
      return done(error)
    }
    const slice = unsent.take(Math.floor(Math.max(bytesMin, SLICES_BYTES / writingSockets)))
    TLSSocket.prototype._writev?.call(
      this,
      slice.map(chunk => ({ chunk, encoding: 'binary' })),
      writeNext,
    )
  }
  writingSockets++
  writeNext()
}

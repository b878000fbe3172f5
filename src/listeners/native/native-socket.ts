import { Duplex } from 'node:stream'
import type { ByteStream, ByteStreamListener } from '../../../core/ports/byte-stream.ts'

/** One TLS record. Chunks are joined up to this size, so that a frame's header does not cost a record and a system call of its own. */
const JOINED_BYTES_MAX = 16 * 1024

/**
 * A connection of the native TLS engine in the form that Node's HTTP server and the WebSocket library need. Like a socket, it completes a
 * write once the chunk may be reused and the peer is not too far behind.
 */
export class NativeSocket extends Duplex implements ByteStreamListener {
  readonly stream: ByteStream
  /** The write that waits for the stream to drain. */
  #blocked: { readonly byteCount: number; readonly done: () => void } | undefined

  constructor(stream: ByteStream) {
    // The stream closes itself once its last output is sent. `autoDestroy` would discard that output.
    super({ allowHalfOpen: false, autoDestroy: false })
    this.stream = stream
    stream.listen(this)
  }

  /** Bytes written but not yet handed to the OS. */
  get pendingBytes(): number {
    return this.writableLength - (this.#blocked?.byteCount ?? 0) + this.stream.pendingBytes
  }

  onData(chunk: Uint8Array): void {
    if (!this.push(chunk)) this.stream.pause()
  }

  onDrain(): void {
    const blocked = this.#blocked
    this.#blocked = undefined
    blocked?.done()
  }

  onEnd(): void {
    this.push(null)
  }

  /** The WebSocket library still reads the input that a destroyed socket holds. */
  onClose(error: string | undefined): void {
    this.destroy(error === undefined ? undefined : new Error(error))
  }

  override _read(): void {
    this.stream.resume()
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    const byteCount = chunks.reduce((sum, { chunk }) => sum + chunk.length, 0)
    let hasSpace = true
    for (const bytes of joined(chunks)) hasSpace = this.stream.write(bytes)
    // A broken stream refuses writes and never drains.
    if (hasSpace || this.stream.pendingBytes === 0) done()
    else this.#blocked = { byteCount, done }
  }

  override _final(done: () => void): void {
    this.stream.end()
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.stream.destroy()
    this.onDrain()
    done(error)
  }
}

/** Large chunks are not copied, because many receivers may share them. */
function joined(chunks: readonly { chunk: Buffer }[]): Buffer[] {
  const runs: Buffer[][] = []
  let runBytes = Infinity
  for (const { chunk } of chunks) {
    runBytes += chunk.length
    if (runBytes <= JOINED_BYTES_MAX) runs.at(-1)!.push(chunk)
    else {
      runs.push([chunk])
      runBytes = chunk.length
    }
  }
  return runs.map(run => (run.length === 1 ? run[0]! : Buffer.concat(run)))
}

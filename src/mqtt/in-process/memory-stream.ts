import { IN_PROCESS_REMOTE } from '../../../core/in-process.ts'
import { oncePerTurn } from '../../../core/once-per-turn.ts'
import type { ByteStream, ByteStreamListener } from '../../../core/ports/byte-stream.ts'
import type { Clock } from '../../../core/ports/clock.ts'

/** Pending writes are joined into one chunk until it reaches this size. `write` returns false once this many bytes are pending. */
const CHUNK_BYTES = 64 * 1024

/** One end of an in-memory connection. As with a socket, the listener is always called asynchronously. */
export class MemoryStream implements ByteStream {
  readonly remote = IN_PROCESS_REMOTE
  readonly isInProcess = true
  #peer: MemoryStream = this
  #listener: ByteStreamListener | undefined
  /** Chunks that the peer has written and the listener has not received yet. */
  #input: Uint8Array[] = []
  #inputBytes = 0
  #isPaused = false
  readonly #deliverSoon: () => void
  /** True once either end has closed. */
  #isEnding = false

  static pair(clock: Pick<Clock, 'defer'>): readonly [MemoryStream, MemoryStream] {
    const [a, b] = [new MemoryStream(clock), new MemoryStream(clock)]
    a.#peer = b
    b.#peer = a
    return [a, b]
  }

  private constructor(clock: Pick<Clock, 'defer'>) {
    this.#deliverSoon = oncePerTurn(clock, () => this.#deliver())
  }

  get pendingBytes(): number {
    return this.#peer.#inputBytes
  }

  listen(listener: ByteStreamListener): void {
    this.#listener = listener
    this.#schedule()
  }

  /** Queues a copy of `bytes`. Unless the stream closes, `onDrain` follows once the peer has read everything, even after a true result. */
  write(bytes: Uint8Array): boolean {
    if (this.#isEnding) return false
    const peer = this.#peer
    if (bytes.length > 0) peer.#input.push(Buffer.from(bytes))
    peer.#inputBytes += bytes.length
    peer.#schedule()
    return peer.#inputBytes < CHUNK_BYTES
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    this.#schedule()
  }

  end(): void {
    this.#discardInput()
    for (const side of [this.#peer, this]) {
      side.#isEnding = true
      side.#schedule()
    }
  }

  destroy(): void {
    this.#peer.#discardInput()
    this.end()
  }

  #discardInput(): void {
    this.#input = []
    this.#inputBytes = 0
  }

  #schedule(): void {
    if (!this.#isPaused || this.#isEnding) this.#deliverSoon()
  }

  #deliver(): void {
    const listener = this.#listener
    if (listener === undefined) return
    const hadInput = this.#inputBytes > 0
    while (this.#inputBytes > 0 && !this.#isPaused) listener.onData(this.#takeChunk())
    if (this.#inputBytes > 0) return
    if (this.#isEnding) {
      this.#listener = undefined
      listener.onClose(undefined)
    } else if (hadInput) this.#peer.#listener?.onDrain()
  }

  #takeChunk(): Uint8Array {
    let count = 0
    let byteCount = 0
    while (count < this.#input.length && byteCount < CHUNK_BYTES) byteCount += this.#input[count++]!.length
    this.#inputBytes -= byteCount
    const parts = this.#input.splice(0, count)
    return count === 1 ? parts[0]! : Buffer.concat(parts, byteCount)
  }
}

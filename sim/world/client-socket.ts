import type { NodeId } from '../../core/ids.ts'
import type { ByteStream, ByteStreamListener } from '../../core/ports/byte-stream.ts'
import type { VirtualClock } from '../ports/virtual-clock.ts'
import { CLIENTS, type NetworkConditions } from './network-conditions.ts'
import { Pipe } from './pipe.ts'
import type { ProcessClock } from './process-clock.ts'

/** Bytes that the kernel buffers while the client is not reading. Beyond this, `write` signals backpressure. */
const SOCKET_BUFFER_BYTES = 64 * 1024

/** Client-side socket events. `writtenMs` is when the broker passed the bytes to its kernel. */
export interface SocketListener {
  onData(chunk: Uint8Array, writtenMs: number): void
  onClose(): void
}

interface Sent {
  readonly bytes: Uint8Array
  readonly onRead: () => void
}

/**
 * A TCP connection between a client and a simulated process. Written bytes are already in the kernel, so they arrive
 * even if the process crashes or pauses immediately afterwards.
 */
export class ClientSocket {
  readonly nodeId: NodeId
  readonly stream: ByteStream
  readonly #clock: VirtualClock
  readonly #process: ProcessClock
  readonly #up: Pipe
  readonly #down: Pipe
  readonly #listener: SocketListener
  #server: ByteStreamListener | undefined
  #isPaused = false
  #unread: Sent[] = []
  /** Chunks that arrived while the client was not reading. Undefined while the client is reading. */
  #stalled: { chunk: Uint8Array; writtenMs: number }[] | undefined
  #stalledBytes = 0
  /** True once the client's graceful close has arrived. The server sees the close after reading all earlier data. */
  #isClosePending = false
  /** True once the server has closed the stream with `end` or `destroy`. */
  #isEnding = false
  #isServerClosed = false
  #isClientClosed = false

  constructor(
    { clock, conditions }: { readonly clock: VirtualClock; readonly conditions: NetworkConditions },
    nodeId: NodeId,
    process: ProcessClock,
    listener: SocketListener,
  ) {
    this.nodeId = nodeId
    this.#clock = clock
    this.#process = process
    this.#listener = listener
    this.#up = new Pipe(clock, conditions, CLIENTS, nodeId)
    this.#down = new Pipe(clock, conditions, nodeId, CLIENTS)
    this.stream = this.#makeStream()
  }

  /** True if both sides have closed the connection. */
  get isClosed(): boolean {
    return this.#isServerClosed && this.#isClientClosed
  }

  /** Sends bytes from the client. `onRead` is called when the broker reads them. */
  send(bytes: Uint8Array, onRead: () => void = () => undefined): void {
    if (this.#isClientClosed) return
    this.#up.push(bytes.length, () => this.#process.deliver(() => this.#arrive({ bytes, onRead })))
  }

  /** Closes the client side gracefully. */
  end(): void {
    this.#closeFromClient(() => {
      this.#isClosePending = true
      this.#readPending()
    })
  }

  /** Resets the connection from the client side. */
  reset(): void {
    this.#closeFromClient(() => this.#endServer('ECONNRESET'))
  }

  /** Stops or resumes reading on the client side. */
  setStalled(isStalled: boolean): void {
    if (isStalled) {
      this.#stalled ??= []
      return
    }
    const held = this.#stalled ?? []
    this.#stalled = undefined
    this.#stalledBytes = 0
    for (const { chunk, writtenMs } of held) this.#listener.onData(chunk, writtenMs)
    if (held.length > 0) this.#process.deliver(() => !this.#isServerClosed && this.#server?.onDrain())
  }

  /** Closes the connection because the server process crashed, and notifies the client. */
  crash(): void {
    this.#isServerClosed = true
    this.#down.push(0, () => this.#endClient())
  }

  #arrive(sent: Sent): void {
    if (this.#isServerClosed) return
    if (this.#isPaused || this.#unread.length > 0) this.#unread.push(sent)
    else this.#read(sent)
  }

  #read({ bytes, onRead }: Sent): void {
    onRead()
    if (bytes.length > 0) this.#server?.onData(Buffer.from(bytes))
  }

  #readPending(): void {
    while (!this.#isPaused && !this.#isServerClosed) {
      const sent = this.#unread.shift()
      if (sent === undefined) break
      this.#read(sent)
    }
    if (this.#isClosePending && !this.#isPaused) this.#endServer(undefined)
  }

  #closeFromClient(close: () => void): void {
    if (this.#isClientClosed) return
    this.#isClientClosed = true
    this.#up.push(0, () => this.#process.deliver(close))
  }

  #endServer(error: string | undefined): void {
    if (this.#isServerClosed) return
    this.#isServerClosed = true
    this.#server?.onClose(error)
  }

  #endClient(): void {
    if (this.#isClientClosed) return
    this.#isClientClosed = true
    this.#listener.onClose()
  }

  #closeFromServer(): void {
    if (this.#isServerClosed || this.#isEnding) return
    this.#isEnding = true
    this.#down.push(0, () => this.#endClient())
    this.#process.defer(() => this.#endServer(undefined))
  }

  #makeStream(): ByteStream {
    // The methods below reach the socket through this alias, because their `this` is the stream.
    // eslint-disable-next-line @typescript-eslint/no-this-alias
    const socket = this
    return {
      remote: 'sim:0',
      get pendingBytes() {
        return Math.max(0, socket.#stalledBytes - SOCKET_BUFFER_BYTES)
      },
      listen(listener) {
        socket.#server = listener
      },
      write(bytes) {
        if (socket.#isServerClosed || socket.#isEnding) return false
        const chunk = new Uint8Array(bytes)
        const writtenMs = socket.#clock.now()
        if (socket.#stalled !== undefined) socket.#stalledBytes += chunk.length
        socket.#down.push(chunk.length, () => {
          if (socket.#stalled === undefined) socket.#listener.onData(chunk, writtenMs)
          else socket.#stalled.push({ chunk, writtenMs })
        })
        return socket.#stalledBytes <= SOCKET_BUFFER_BYTES
      },
      pause() {
        socket.#isPaused = true
      },
      resume() {
        socket.#isPaused = false
        if (socket.#unread.length > 0 || socket.#isClosePending)
          socket.#process.defer(() => socket.#readPending())
      },
      end() {
        socket.#closeFromServer()
      },
      destroy() {
        socket.#closeFromServer()
      },
    }
  }
}

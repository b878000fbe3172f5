import type { Socket } from 'node:net'
import { deserialize, serialize } from 'node:v8'

const HEAD_BYTES = 4

/** Ordered messages between two processes on one machine. Messages sent synchronously share one frame. */
export class MessageChannel<Sent, Received> {
  readonly #socket: Socket
  #waiting: Sent[] = []
  #read: Buffer[] = []
  #readBytes = 0
  /** Size of the incoming frame including its header; 0 until the header has arrived. */
  #frameBytes = 0

  /** `onClose` is called once, when the socket has closed. */
  constructor(socket: Socket, onMessage: (message: Received) => void, onClose: () => void) {
    this.#socket = socket
    socket.on('data', (chunk: Buffer) => this.#take(chunk, onMessage))
    // A `close` event follows every error.
    socket.on('error', () => undefined)
    socket.once('close', onClose)
  }

  send(message: Sent): void {
    this.#waiting.push(message)
    if (this.#waiting.length === 1) queueMicrotask(() => this.#flush())
  }

  close(): void {
    this.#flush()
    this.#socket.end()
  }

  #flush(): void {
    if (this.#waiting.length === 0) return
    const content = serialize(this.#waiting)
    this.#waiting = []
    const head = Buffer.allocUnsafe(HEAD_BYTES)
    head.writeUInt32LE(content.length)
    this.#socket.cork()
    this.#socket.write(head)
    this.#socket.write(content)
    this.#socket.uncork()
  }

  #take(chunk: Buffer, onMessage: (message: Received) => void): void {
    this.#read.push(chunk)
    this.#readBytes += chunk.length
    while (this.#readBytes >= Math.max(HEAD_BYTES, this.#frameBytes)) {
      const bytes = this.#read.length === 1 ? (this.#read[0] ?? chunk) : Buffer.concat(this.#read)
      this.#read = [bytes]
      this.#frameBytes = HEAD_BYTES + bytes.readUInt32LE(0)
      if (bytes.length < this.#frameBytes) return
      const messages = deserialize(bytes.subarray(HEAD_BYTES, this.#frameBytes)) as Received[]
      const rest = bytes.subarray(this.#frameBytes)
      this.#read = rest.length === 0 ? [] : [rest]
      this.#readBytes = rest.length
      this.#frameBytes = 0
      for (const message of messages) onMessage(message)
    }
  }
}

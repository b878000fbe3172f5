import { writeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { systemErrorCode } from '../../core/errors.ts'
import type { ByteStream, ByteStreamListener, PeerCertificate } from '../../core/ports/byte-stream.ts'
import { closeDeadline } from './close-deadline.ts'
import type { ReadBuffers } from './read-buffers.ts'
import { parkedInputTimes } from './parked-connections.ts'
import { certificateOf } from './peer-certificate.ts'
import { remoteOf } from './remote-address.ts'
import { probeSocket } from './tcp-keep-alive.ts'
import { sliceLargeWrites } from './write-slices.ts'
import { keepFinalInput, handleOf, directInput, setEndListener } from '../system/socket-internals.ts'

const STREAM = Symbol('stream')
const readDirectly = directInput(onData)

interface ClientSocket extends Socket {
  [STREAM]?: SocketStream
}

/** A client's TCP or TLS connection as a `ByteStream`. All sockets share one set of event handlers to save memory. */
export class SocketStream implements ByteStream {
  readonly #socket: Socket
  /** The descriptor of an unencrypted socket, or -1. Invalid once the socket is destroyed, because the system reuses the number. */
  readonly #fd: number
  readonly buffers: ReadBuffers
  /** The client's `address:port`. Captured in the constructor, because it is unknown after the connection is lost. */
  readonly remote: string
  listener: ByteStreamListener | undefined
  error: string | undefined
  /** Number of writes so far, capped at two: the second write disables Nagle's algorithm. */
  #writes = 0
  #isPaused = false
  /** Set by `end`. From then on writes are refused and only `onClose` is reported. */
  deadline: NodeJS.Timeout | undefined

  constructor(socket: ClientSocket, buffers: ReadBuffers) {
    this.#socket = socket
    this.#fd = socket instanceof TLSSocket ? -1 : (handleOf(socket)?.fd ?? -1)
    this.buffers = buffers
    socket[STREAM] = this
    socket.allowHalfOpen = true
    keepFinalInput(socket)
    this.remote = remoteOf(socket)
    // A socket that is refused before `listen` can still fail, and an unhandled error would end the process.
    socket.on('error', onError).on('close', onClose)
  }

  get localPort(): number | undefined {
    return this.#socket.localPort
  }

  get firstInputAtMs(): number | undefined {
    return parkedInputTimes.get(this.#socket)
  }

  get certificate(): PeerCertificate | undefined {
    return certificateOf(this.#socket)
  }

  get pendingBytes(): number {
    return this.#socket.writableLength
  }

  listen(listener: ByteStreamListener): void {
    this.listener = listener
    const socket = this.#socket
    readDirectly(socket)
    socket.on('data', onData).on('drain', onDrain)
    setEndListener(socket, onEnd)
  }

  write(bytes: Uint8Array): boolean {
    if (this.deadline !== undefined) return false
    // Disable Nagle's algorithm lazily: it never delays the first write, and many clients only receive CONNACK.
    if (this.#writes < 2 && ++this.#writes === 2) this.#socket.setNoDelay(true)
    if (this.#fd < 0) sliceLargeWrites(this.#socket, bytes.length)
    const written = this.#writeAtOnce(bytes)
    return written === bytes.length || this.#socket.write(written === 0 ? bytes : bytes.subarray(written))
  }

  /** Returns the number of bytes that the kernel took. `socket.write` would allocate a write request for each packet. */
  #writeAtOnce(bytes: Uint8Array): number {
    if (this.#fd < 0 || this.#socket.destroyed || this.#socket.writableLength > 0) return 0
    try {
      return writeSync(this.#fd, bytes, 0, bytes.length)
    } catch {
      return 0 // the kernel's buffer is full, or the connection is broken; `socket.write` handles both
    }
  }

  probeWhenIdle(idleSecondsMax: number): void {
    probeSocket(this.#socket, idleSecondsMax)
  }

  /** Starts a socket that was accepted paused, unless `pause` has been called since. */
  startReading(): void {
    if (!this.#isPaused) this.#socket.resume()
  }

  pause(): void {
    this.#isPaused = true
    this.#socket.pause()
  }

  resume(): void {
    this.#isPaused = false
    this.#socket.resume()
  }

  /**
   * Half-closes and keeps reading until the peer closes or the close deadline passes. Closing with unread input would reset the
   * connection, and the peer could lose the last bytes written.
   */
  end(): void {
    if (this.deadline !== undefined || this.#socket.destroyed) return
    this.deadline = closeDeadline(this.#socket)
    this.#socket.resume()
    this.#socket.end()
  }

  destroy(): void {
    // After an ordinary close, the kernel would keep megabytes for a peer that does not read.
    if (this.#fd >= 0 && this.pendingBytes > 0 && !this.#socket.destroyed) this.#socket.resetAndDestroy()
    else this.#socket.destroy()
  }
}

function onData(this: ClientSocket, chunk: Uint8Array): void {
  const stream = this[STREAM]
  if (stream === undefined) return
  const { deadline, listener, buffers } = stream
  if (deadline === undefined) listener?.onData(chunk)
  buffers.read(chunk, listener?.hasCopied === true)
}

function onDrain(this: ClientSocket): void {
  const stream = this[STREAM]
  if (stream?.deadline === undefined) stream?.listener?.onDrain()
}

function onEnd(this: ClientSocket): void {
  const stream = this[STREAM]
  if (stream === undefined || stream.deadline !== undefined || this.destroyed) return
  if (stream.listener?.onEnd === undefined) stream.end()
  else stream.listener.onEnd()
}

function onError(this: ClientSocket, error: Error): void {
  const stream = this[STREAM]
  if (stream !== undefined) stream.error = systemErrorCode(error) ?? error.message
  this.destroy() // Node reports a corrupt TLS record but leaves the socket open
}

function onClose(this: ClientSocket): void {
  const stream = this[STREAM]
  clearTimeout(stream?.deadline)
  stream?.listener?.onClose(stream.error)
}

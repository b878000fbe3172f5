import type { Socket } from 'node:net'
import type { RawData, WebSocket } from 'ws'
import { systemErrorCode } from '../../core/errors.ts'
import type { ByteStream, ByteStreamListener, PeerCertificate } from '../../core/ports/byte-stream.ts'
import { closeDeadline } from './close-deadline.ts'
import { NativeSocket } from './native/native-socket.ts'
import { certificateOf } from './peer-certificate.ts'
import { remoteOf } from './remote-address.ts'
import { probeSocket } from './tcp-keep-alive.ts'
import type { Heartbeat } from './web-socket-heartbeat.ts'
import { sliceLargeWrites } from './write-slices.ts'
import { keepFinalInput } from '../system/socket-internals.ts'

/** A WebSocket close code (RFC 6455 section 7.4.1). */
const NORMAL_CLOSURE = 1000
const UNSUPPORTED_DATA = 1003
/** Close codes that are not errors: normal, going away, no code, and no close frame (the TCP connection just ended). */
const ORDERLY: ReadonlySet<number> = new Set([NORMAL_CLOSURE, 1001, 1005, 1006])

const BINARY = { binary: true, compress: false } as const

/** Approximate heap cost of a buffered chunk or frame, however short it is. */
const CHUNK_OVERHEAD_BYTES = 256

const STREAM = Symbol('stream')

interface ClientSocket extends Socket {
  [STREAM]?: WebSocketStream
}

interface ClientWebSocket extends WebSocket {
  [STREAM]?: WebSocketStream
  /** The library's parser. It has no public way to measure or discard an incomplete message. */
  readonly _receiver?: {
    /** The received part of the current frame. */
    _bufferedBytes: number
    _buffers: unknown[]
    /** The earlier frames of the current message. */
    _messageLength: number
    _fragments: unknown[]
    /** Makes it ignore further input. */
    _errored: boolean
  } | null
}

/**
 * A client's WebSocket as a `ByteStream`: the concatenated payloads of its binary messages, regardless of message
 * boundaries [MQTT-6.0.0-2]. A text message closes the connection [MQTT-6.0.0-1]. Each `write` sends one message.
 *
 * The library emits all messages of a chunk at once, so messages that arrive while the stream is paused are buffered
 * here, and the close event waits behind them.
 */
export class WebSocketStream implements ByteStream {
  readonly #webSocket: ClientWebSocket
  readonly #socket: Socket
  /** The same as `#socket`, if the native TLS engine serves the connection. */
  readonly #native: NativeSocket | undefined
  readonly #heartbeat: Heartbeat | undefined
  /** Time since the last output, as far as `heartbeat` has reported it. */
  #idleMs = 0
  #listener: ByteStreamListener | undefined
  #error: string | undefined
  #isPaused = false
  /** True once this class has begun to close the connection: new messages and drain events are ignored. */
  #isEnding = false
  #held: Uint8Array[] | undefined
  #closesAfterHeld = false
  #deadline: NodeJS.Timeout | undefined

  /** `socket` is the connection underlying `webSocket`. */
  constructor(webSocket: ClientWebSocket, socket: ClientSocket, heartbeat?: Heartbeat) {
    this.#heartbeat = heartbeat
    this.#webSocket = webSocket
    this.#socket = socket
    this.#native = socket instanceof NativeSocket ? socket : undefined
    webSocket[STREAM] = this
    socket[STREAM] = this
    if (this.#native === undefined) keepFinalInput(socket)
    remoteOf(socket) // caches the address for logging after the connection is lost
    webSocket.on('message', onMessage).on('error', onError).on('close', onClose)
    socket.on('data', onData).on('drain', onDrain).on('error', onSocketError).on('end', onEnd)
  }

  get remote(): string {
    return remoteOf(this.#socket)
  }

  get localPort(): number | undefined {
    return (this.#native?.stream ?? this.#socket).localPort
  }

  get certificate(): PeerCertificate | undefined {
    return this.#native === undefined ? certificateOf(this.#socket) : this.#native.stream.certificate
  }

  /** Includes the bytes queued in the `ws` library: it does not copy them, and callers reuse their buffers once this is 0. */
  get pendingBytes(): number {
    return this.#native?.pendingBytes ?? this.#webSocket.bufferedAmount
  }

  get bufferedInputBytes(): number {
    const parser = this.#webSocket._receiver
    if (parser === undefined || parser === null) return 0
    const byteCount = parser._bufferedBytes + parser._messageLength
    if (byteCount === 0) return 0
    return byteCount + (parser._buffers.length + parser._fragments.length) * CHUNK_OVERHEAD_BYTES
  }

  listen(listener: ByteStreamListener): void {
    this.#listener = listener
  }

  write(bytes: Uint8Array): boolean {
    const webSocket = this.#webSocket
    // Data written after the close frame is never sent, but the library would count it as buffered.
    if (webSocket.readyState !== webSocket.OPEN) return false
    this.#idleMs = 0
    sliceLargeWrites(this.#socket, bytes.length)
    webSocket.send(bytes, BINARY)
    return !this.#socket.writableNeedDrain
  }

  probeWhenIdle(idleSecondsMax: number): void {
    if (this.#native === undefined) probeSocket(this.#socket, idleSecondsMax)
    else this.#native.stream.probeWhenIdle?.(idleSecondsMax)
  }

  heartbeat(elapsedMs: number): void {
    this.#idleMs += elapsedMs
    if (this.#heartbeat === undefined || this.#idleMs < this.#heartbeat.intervalMs) return
    this.#idleMs = 0
    const webSocket = this.#webSocket
    if (webSocket.readyState === webSocket.OPEN && this.pendingBytes === 0) this.#heartbeat.send(webSocket)
  }

  pause(): void {
    this.#isPaused = true
    this.#webSocket.pause()
  }

  resume(): void {
    this.#isPaused = false
    if (this.#held === undefined) this.#webSocket.resume()
    else process.nextTick(deliverHeld, this)
  }

  end(): void {
    this.#abandonInput()
    this.#isPaused = false
    this.#close(NORMAL_CLOSURE)
  }

  destroy(): void {
    this.#abandonInput()
    this.#webSocket.terminate()
    // The library would keep an incomplete message until the next event loop turn, while hundreds of other sockets are read.
    const parser = this.#webSocket._receiver
    if (parser === undefined || parser === null) return
    parser._errored = true
    parser._bufferedBytes = parser._messageLength = 0
    parser._buffers = []
    parser._fragments = []
  }

  received(bytes: Uint8Array): void {
    if (this.#isEnding || bytes.length === 0) return
    if (this.#isPaused || this.#held !== undefined) (this.#held ??= []).push(bytes)
    else this.#listener?.onData(bytes)
  }

  /** Called after the library has parsed a chunk. */
  parsed(): void {
    if (this.bufferedInputBytes > 0) this.#listener?.onInputBuffered?.()
  }

  receivedText(): void {
    if (this.#isEnding) return
    this.#error = 'a WebSocket message was text, not binary'
    this.#close(UNSUPPORTED_DATA)
  }

  drained(): void {
    if (!this.#isEnding) this.#listener?.onDrain()
  }

  /** Called on a socket error or a WebSocket protocol violation. The library closes the connection. */
  failed(reason: string): void {
    this.#error ??= reason
  }

  /** Called when the peer half-closes the TCP connection. Pending output may drain until the close deadline. */
  ended(): void {
    this.#deadline ??= closeDeadline(this.#socket)
  }

  closed(code: number): void {
    clearTimeout(this.#deadline)
    if (!ORDERLY.has(code)) this.#error ??= `closed by the client with code ${code}`
    if (this.#held === undefined) this.#listener?.onClose(this.#error)
    else this.#closesAfterHeld = true
  }

  /** Delivers the messages buffered during a pause, then resumes reading or reports the postponed close. */
  deliverHeld(): void {
    while (this.#held !== undefined && !this.#isPaused) {
      const bytes = this.#held.shift()
      if (bytes !== undefined) {
        this.#listener?.onData(bytes)
        continue
      }
      this.#held = undefined
      if (this.#closesAfterHeld) this.#listener?.onClose(this.#error)
      else this.#webSocket.resume()
    }
  }

  #close(code: number): void {
    this.#isEnding = true
    this.#webSocket.resume() // a paused socket would never read the peer's close frame
    this.#webSocket.close(code) // the library closes the socket if the peer does not respond
  }

  #abandonInput(): void {
    this.#isEnding = true
    if (this.#held === undefined) return
    this.#held = undefined
    if (this.#closesAfterHeld) process.nextTick(notifyClosed, this.#listener, this.#error)
  }
}

function deliverHeld(stream: WebSocketStream): void {
  stream.deliverHeld()
}

function notifyClosed(listener: ByteStreamListener | undefined, error: string | undefined): void {
  listener?.onClose(error)
}

function onMessage(this: ClientWebSocket, data: RawData, isBinary: boolean): void {
  if (isBinary)
    this[STREAM]?.received(data as Buffer) // binaryType is nodebuffer
  else this[STREAM]?.receivedText()
}

function onError(this: ClientWebSocket, error: Error): void {
  this[STREAM]?.failed(error.message)
}

function onClose(this: ClientWebSocket, code: number): void {
  this[STREAM]?.closed(code)
}

function onData(this: ClientSocket): void {
  this[STREAM]?.parsed()
}

function onDrain(this: ClientSocket): void {
  this[STREAM]?.drained()
}

function onSocketError(this: ClientSocket, error: Error): void {
  this[STREAM]?.failed(systemErrorCode(error) ?? error.message)
}

function onEnd(this: ClientSocket): void {
  this[STREAM]?.ended()
}

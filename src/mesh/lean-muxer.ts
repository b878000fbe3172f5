import type { TLSSocket } from 'node:tls'
import type { MessageStream } from '@libp2p/interface'
import { AbstractStream, AbstractStreamMuxer, type AbstractStreamInit } from '@libp2p/utils'
import { directInput } from '../system/socket-internals.ts'

export const MUXER_PROTOCOL = '/grapevine/streams/1'

const HEADER_BYTES = 8
/** Maximum data per frame, so that a large message on one stream does not block the others. */
const DATA_BYTES_MAX = 65_536

/** The peer may not open a stream once a connection has this many. A connection normally carries about ten. */
const STREAMS_MAX = 1024

/** Output of this size is written at once, without being copied into one buffer. */
const LARGE_OUTPUT_BYTES = 16 * 1024

/** Schedules microtasks, at a fraction of the cost of `process.nextTick` or `queueMicrotask`. */
const RESOLVED = Promise.resolve()

const frameTypes = { open: 0, data: 1, end: 2, reset: 3 } as const
type FrameType = (typeof frameTypes)[keyof typeof frameTypes]

/**
 * Multiplexes streams on one TLS connection. Each frame has a header of stream id, type and length (WIRE.md).
 *
 * There is no per-stream flow control: writes wait for the connection, and libp2p resets a stream with over 4 MiB of unread data.
 */
export class LeanMuxer extends AbstractStreamMuxer<LeanStream> {
  readonly #socket: TLSSocket
  readonly #streams = new Map<number, LeanStream>()
  #nextId: number
  /** Headers and data of the frames that the next `#flush` writes. */
  #output: Uint8Array[] = []
  #outputBytes = 0
  /** Collects the header of the frame being read. */
  readonly #header = Buffer.alloc(HEADER_BYTES)
  #headerBytes = 0
  #stream: LeanStream | undefined
  #bytesLeft = 0

  constructor(maConn: MessageStream, socket: TLSSocket, isCaller: boolean) {
    super(maConn, { protocol: MUXER_PROTOCOL, name: 'lean' })
    this.#socket = socket
    this.#nextId = isCaller ? 1 : 2
    const onData = (chunk: Uint8Array): void => {
      try {
        this.#read(chunk)
      } catch (error) {
        maConn.abort(error instanceof Error ? error : new Error(String(error)))
      }
    }
    directInput(onData)(socket)
    socket.on('data', onData)
    socket.on('drain', () => {
      for (const stream of this.streams) stream.onMuxerDrain()
    })
    socket.resume()
  }

  onCreateStream(): LeanStream {
    const id = this.#nextId
    this.#nextId += 2
    this.write(id, frameTypes.open)
    return this.#newStream(id, 'outbound')
  }

  /** Ignores the underlying connection's data, which is TLS ciphertext. */
  onData(): void {}

  /** Writes a frame. Returns false if the caller should wait for the connection to drain. */
  write(id: number, type: FrameType, data: Iterable<Uint8Array> = [], bytes = 0): boolean {
    const header = Buffer.allocUnsafe(HEADER_BYTES)
    header.writeUInt32BE(id, 0)
    header.writeUInt32BE(type * 2 ** 24 + bytes, 4)
    if (this.#output.push(header) === 1) void RESOLVED.then(this.#flush)
    for (const part of data) this.#output.push(part)
    this.#outputBytes += HEADER_BYTES + bytes
    if (this.#outputBytes >= LARGE_OUTPUT_BYTES) this.#flush()
    return !this.#socket.writableNeedDrain
  }

  readonly #flush = (): void => {
    const output = this.#output
    const bytes = this.#outputBytes
    if (bytes === 0) return
    this.#output = []
    this.#outputBytes = 0
    if (bytes < LARGE_OUTPUT_BYTES) {
      this.#socket.write(Buffer.concat(output, bytes))
      return
    }
    this.#socket.cork()
    for (const part of output) this.#socket.write(part)
    this.#socket.uncork()
  }

  #read(chunk: Uint8Array): void {
    for (let at = 0; at < chunk.length;) {
      const bytes = this.#bytesLeft
      if (bytes > 0) {
        const end = Math.min(chunk.length, at + bytes)
        this.#bytesLeft -= end - at
        this.#stream?.receive(at === 0 && end === chunk.length ? chunk : chunk.subarray(at, end))
        at = end
      } else {
        this.#header[this.#headerBytes++] = chunk[at++] as number
        if (this.#headerBytes === HEADER_BYTES) this.#onHeader()
      }
    }
  }

  #onHeader(): void {
    this.#headerBytes = 0
    const id = this.#header.readUInt32BE(0)
    const type = this.#header[4]
    const bytes = this.#header.readUIntBE(5, 3)
    const stream = this.#streams.get(id)
    if (type === frameTypes.data && bytes <= DATA_BYTES_MAX) {
      this.#stream = stream // undefined after a local reset, so the data is skipped
      this.#bytesLeft = bytes
    } else if (type === frameTypes.open && this.#mayOpen(id)) {
      this.onRemoteStream(this.#newStream(id, 'inbound'))
    } else if (type === frameTypes.end) {
      stream?.onRemoteCloseWrite()
    } else if (type === frameTypes.reset) {
      stream?.onRemoteReset()
    } else {
      throw new Error('malformed muxer frame')
    }
  }

  #mayOpen(id: number): boolean {
    const isTheirs = id % 2 !== this.#nextId % 2
    return isTheirs && !this.#streams.has(id) && this.#streams.size < STREAMS_MAX
  }

  #newStream(id: number, direction: 'inbound' | 'outbound'): LeanStream {
    const log = this.log.newScope(`${id}`)
    const stream = new LeanStream(this, id, { id: `${id}`, direction, log, maxMessageSize: DATA_BYTES_MAX })
    this.#streams.set(id, stream)
    stream.addEventListener('close', () => this.#streams.delete(id))
    return stream
  }
}

/** A libp2p stream with shortcuts past libp2p's byte lists and events, which cost more than handling a small frame does. */
export class LeanStream extends AbstractStream {
  /** If set, receives data instead of the `message` event while no earlier data is buffered. */
  onChunk: ((chunk: Uint8Array) => void) | undefined
  readonly #muxer: LeanMuxer
  readonly #id: number

  constructor(muxer: LeanMuxer, id: number, init: AbstractStreamInit) {
    super(init)
    this.#muxer = muxer
    this.#id = id
  }

  receive(chunk: Uint8Array): void {
    if (this.onChunk !== undefined && this.readStatus === 'readable' && this.readBufferLength === 0)
      this.onChunk(chunk)
    else this.onData(chunk)
  }

  override send(data: Parameters<AbstractStream['send']>[0]): boolean {
    const isClear =
      this.writeStatus === 'writable' && !this.writableNeedsDrain && this.writeBufferLength === 0
    if (!isClear || !(data instanceof Uint8Array) || data.length > DATA_BYTES_MAX) return super.send(data)
    const canSendMore = this.#muxer.write(this.#id, frameTypes.data, [data], data.length)
    if (!canSendMore) this.onMuxerNeedsDrain()
    return canSendMore
  }

  sendData(data: Parameters<AbstractStream['sendData']>[0]): ReturnType<AbstractStream['sendData']> {
    const sentBytes = data.byteLength
    return { sentBytes, canSendMore: this.#muxer.write(this.#id, frameTypes.data, data, sentBytes) }
  }

  sendReset(): void {
    this.#muxer.write(this.#id, frameTypes.reset)
  }

  sendCloseWrite(): Promise<void> {
    this.#muxer.write(this.#id, frameTypes.end)
    return Promise.resolve()
  }

  sendCloseRead(): Promise<void> {
    return Promise.resolve()
  }

  /** A no-op: this muxer has no per-stream flow control. */
  sendPause(): void {}
  sendResume(): void {}
}

/**
 * Every use of undocumented parts of `net.Socket`. They are probed once; if the probe fails, listeners and mesh links use only public
 * interfaces. See "Socket internals" in docs/design/DECISIONS.md for what is then lost.
 */
import { Socket, type AddressInfo, type Server } from 'node:net'
import { copyRead, READ_BUFFER } from './shared-reads.ts'

/** Node's native handle. */
export interface SocketHandle {
  readonly fd: number
  reading: boolean
  /** Pushes the start of `memory` into the socket, or reports the end or an error. After `useUserBuffer`, Node passes no memory. */
  onread: (this: SocketHandle, memory?: ArrayBufferLike) => void
  useUserBuffer(buffer: Uint8Array): void
  readStop(): number
  close(): void
  getpeername(result: Partial<AddressInfo>): number
  /** Only on the handle of a TLS socket. */
  verifyError?(): Error | null
}

interface InternalSocket extends Socket {
  readonly _handle?: SocketHandle | null
  /** The TCP socket under a TLS socket. */
  readonly _parent?: Socket | null
  /** Node also records a write error here, which stops reading, and has no public way to clear it. */
  readonly _readableState?: { errored: Error | null }
}

interface InternalServer extends Server {
  readonly _handle?: { onconnection?: (status: number, accepted: SocketHandle) => void } | null
}

/** Node reports tens of thousands of resets in one event loop turn, and destroying all their sockets would stall it for seconds. */
const RESETS_PER_TURN = 128
/** The postponed destructions. Not empty exactly while `destroyResets` is scheduled. */
const resets: (() => void)[] = []

/** Writable, so that tests can run the fallbacks. */
export const socketInternals = { areAvailable: probe() }

function probe(): boolean {
  // `connect` creates the handle. The lookup never completes, so no descriptor is opened and nothing is sent.
  const socket: InternalSocket = new Socket().connect({ host: 'localhost', port: 0, lookup: () => undefined })
  const handle = socket._handle
  const areAvailable =
    typeof handle?.fd === 'number' &&
    typeof handle.reading === 'boolean' &&
    typeof handle.onread === 'function' &&
    typeof handle.useUserBuffer === 'function' &&
    typeof handle.readStop === 'function' &&
    typeof handle.close === 'function' &&
    typeof handle.getpeername === 'function' &&
    socket._parent === null &&
    socket._readableState?.errored === null
  socket.destroy()
  return areAvailable
}

/** Returns undefined if the socket is closed or has been handed over, and without internals. */
export function handleOf(socket: InternalSocket): SocketHandle | undefined {
  return socketInternals.areAvailable ? (socket._handle ?? undefined) : undefined
}

/** Offers each connection to `take` before Node creates its socket. If `take` returns true, it owns the handle. */
export function interceptAccepts(
  { _handle: listening }: InternalServer,
  take: (accepted: SocketHandle) => boolean,
): void {
  const createSocket = listening?.onconnection
  if (!socketInternals.areAvailable || !listening || createSocket === undefined) return
  listening.onconnection = (status, accepted) => {
    if (status !== 0 || !take(accepted)) createSocket.call(listening, status, accepted)
  }
}

/** Creates the socket of a handle from `interceptAccepts`. */
export function pausedSocketOf(handle: SocketHandle): Socket {
  const options: object = { handle, pauseOnCreate: true, readable: true, writable: true }
  return new Socket(options)
}

/** Returns the peer's `address:port`. */
export function peerOf(handle: SocketHandle): string {
  const peer: Partial<AddressInfo> = {}
  handle.getpeername(peer)
  return `${peer.address ?? '?'}:${peer.port ?? 0}`
}

/** Returns the TCP socket under a TLS socket; undefined for a TCP socket, and without internals. */
export function parentOf(socket: InternalSocket): Socket | undefined {
  return socketInternals.areAvailable ? (socket._parent ?? undefined) : undefined
}

/** Returns OpenSSL's description of why it rejected the peer's certificate. Node's public code for many causes is UNSPECIFIED. */
export function verifyReasonOf(socket: InternalSocket): string | undefined {
  return handleOf(socket)?.verifyError?.()?.message
}

/**
 * Stops reading permanently and leaves further input in the kernel. `pause` would keep filling Node's buffer, which is lost when the socket
 * is handed to a worker.
 */
export function stopReading(socket: Socket): void {
  const handle = handleOf(socket)
  if (handle === undefined) return
  handle.readStop()
  // The stream asks for more after every chunk, and Node restarts any handle that is not marked as reading.
  handle.reading = true
}

/**
 * Returns a function that makes a socket pass chunks straight to `onData` while it is flowing and empty, which saves a `process.nextTick`
 * per chunk. `onData` must also be the socket's `data` listener. The socket then reads into `READ_BUFFER`.
 */
export function directInput(onData: (this: Socket, chunk: Uint8Array) => void): (socket: Socket) => void {
  let pushRead: SocketHandle['onread']
  function onread(this: SocketHandle): void {
    pushRead.call(this, READ_BUFFER.buffer)
  }
  function push(this: Socket, read: Uint8Array | null): boolean {
    const chunk = read && copyRead(read)
    if (chunk === null || this.readableFlowing !== true || this.readableLength > 0)
      return Socket.prototype.push.call(this, chunk)
    onData.call(this, chunk)
    return true
  }
  return socket => {
    const handle = handleOf(socket)
    if (handle === undefined) return
    pushRead ??= handle.onread
    handle.onread = onread
    handle.useUserBuffer(READ_BUFFER)
    socket.push = push
  }
}

/** Replaces Node's own `end` listener, which does nothing with `allowHalfOpen`. A second listener would retain an array per client. */
export function setEndListener(socket: Socket, onEnd: (this: Socket) => void): void {
  const builtIn = socket.listeners('end') as (() => void)[]
  socket.on('end', onEnd)
  if (socketInternals.areAvailable) for (const listener of builtIn) socket.off('end', listener)
}

/**
 * After a read error, or a write that fails with EPIPE or ECONNRESET, postpones the socket's `error` and `close` events until the received
 * input has been read. Later writes are discarded. Node would discard that input, and with it the last packets of a client that closed
 * with unread data and thereby reset the connection.
 */
export function keepFinalInput(socket: Socket): void {
  if (socketInternals.areAvailable) socket.destroy = destroyAfterInput
}

function destroyAfterInput(this: InternalSocket, error?: NodeJS.ErrnoException): Socket {
  const destroy = (): Socket => Socket.prototype.destroy.call(this, error)
  const isReadError = error?.syscall === 'read'
  if (isReadError && this.readableLength === 0) {
    this.write = discard
    paceReset(destroy)
    return this
  }
  const isWriteError = error?.syscall === 'write' && (error.code === 'EPIPE' || error.code === 'ECONNRESET')
  if (!(isReadError || isWriteError) || this.readableEnded || this.destroyed) return destroy()
  this.write = discard
  this._readableState!.errored = null
  this.prependOnceListener('end', destroy)
  // Only a read error needs an explicit end of file: after a write error the kernel still returns the remaining input and then ends it.
  if (isReadError) this.push(null)
  this.read(0)
  return this
}

function paceReset(destroy: () => void): void {
  if (resets.push(destroy) === 1) setImmediate(destroyResets)
}

function destroyResets(): void {
  const due = resets.splice(0, RESETS_PER_TURN)
  if (resets.length > 0) setImmediate(destroyResets)
  for (const destroy of due) destroy()
}

function discard(): boolean {
  return false
}

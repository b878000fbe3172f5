/**
 * Tells whether bytes are moving on TCP or TLS sockets. A write completes when the kernel has taken it, and the kernel's send buffer can
 * hold minutes of a slow uplink, so only the peer's TCP acknowledgements show progress.
 */
import type { Socket } from 'node:net'
import type { Progress } from '../../core/stall-timer.ts'
import { loadWithFfi } from './ffi.ts'
import { handleOf } from './socket-internals.ts'

const IPPROTO_TCP = 6
const TCP_INFO = 11
/** Offsets in Linux's `struct tcp_info`. */
const field = {
  bytesAcked: 120,
  bytesReceived: 128,
  notSentBytes: 144,
  bytesSent: 200,
  bytesRetransmitted: 208,
}
const INFO_BYTES = 216
/** Acknowledgements count only while more than this is outstanding, because the kernel of a frozen peer also acknowledges small packets. */
const OUTSTANDING_BYTES_MIN = 2048

/** `sent` is undefined while little or nothing waits to be sent. */
interface Counters {
  readonly received: number
  readonly sent: number | undefined
}

const info = Buffer.alloc(INFO_BYTES)
const infoLength = new Uint32Array(1)
let getTcpInfo: ((fd: number) => boolean) | undefined

export class SocketProgress {
  readonly #sockets = new Map<Socket, Counters>()
  #changeCount = 0

  /** Watches a connected socket until it is destroyed. */
  add(socket: Socket): this {
    if (this.#sockets.has(socket)) return this
    for (const other of this.#sockets.keys()) if (other.destroyed) this.#sockets.delete(other)
    this.#sockets.set(socket, countersOf(socket))
    return this
  }

  readonly read: Progress = () => {
    for (const [socket, before] of this.#sockets) {
      if (socket.destroyed) continue
      const { received, sent = before.sent } = countersOf(socket)
      if (received !== before.received || sent !== before.sent) this.#changeCount++
      this.#sockets.set(socket, { received, sent })
    }
    return this.#changeCount
  }
}

/** Without the kernel's counters, a transfer advances only when a write completes. */
function countersOf(socket: Socket): Counters {
  if (!readInfo(socket)) return { received: socket.bytesRead, sent: socket.writableLength || undefined }
  const counter = (offset: number): number => Number(info.readBigUInt64LE(offset))
  const acknowledged = counter(field.bytesAcked)
  const inTransit = counter(field.bytesSent) - counter(field.bytesRetransmitted) - acknowledged
  const isSending = inTransit + info.readUInt32LE(field.notSentBytes) > OUTSTANDING_BYTES_MIN
  return { received: counter(field.bytesReceived), sent: isSending ? acknowledged : undefined }
}

function readInfo(socket: Socket): boolean {
  const fd = handleOf(socket)?.fd ?? -1
  return fd >= 0 && process.platform === 'linux' && (getTcpInfo ??= loadGetTcpInfo())(fd)
}

/** Returns a function that fills `info`, and returns false if it cannot. */
function loadGetTcpInfo(): (fd: number) => boolean {
  const libc = loadWithFfi(({ dlopen }) =>
    dlopen(null, { getsockopt: { arguments: ['i32', 'i32', 'i32', 'pointer', 'pointer'], return: 'i32' } }),
  )
  return fd => {
    infoLength[0] = INFO_BYTES
    const status = libc?.functions.getsockopt(fd, IPPROTO_TCP, TCP_INFO, info, infoLength)
    return status === 0 && infoLength[0] === INFO_BYTES
  }
}

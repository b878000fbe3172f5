/** Finds the peer of a TCP connection that has been reset. `getpeername`, which Node uses, then fails, but Linux's SO_PEERNAME does not. */
import type { Socket } from 'node:net'
import { loadWithFfi } from './ffi.ts'
import { handleOf } from './socket-internals.ts'

const SOL_SOCKET = 1
const SO_PEERNAME = 28
/** Layouts of Linux's `sockaddr_in6` and `sockaddr_in`. SO_PEERNAME refuses a length above the actual one, so the longer comes first. */
const FAMILIES = [
  { family: 10, bytes: 28, addressOffset: 8 },
  { family: 2, bytes: 16, addressOffset: 4 },
]
const PORT_OFFSET = 2
/** `INET6_ADDRSTRLEN`. */
const TEXT_BYTES = 46

let libc: ReturnType<typeof loadLibc>

/** Returns `address:port`; undefined on other systems, and without FFI or the socket internals. */
export function resetPeerOf(socket: Socket): string | undefined {
  const fd = handleOf(socket)?.fd
  if (fd === undefined || process.platform !== 'linux' || (libc ??= loadLibc()) === undefined)
    return undefined
  for (const { family, bytes, addressOffset } of FAMILIES) {
    const peer = Buffer.alloc(bytes)
    if (libc.functions.getsockopt(fd, SOL_SOCKET, SO_PEERNAME, peer, Uint32Array.of(bytes)) !== 0) continue
    const text = Buffer.alloc(TEXT_BYTES)
    libc.functions.inet_ntop(family, peer.subarray(addressOffset), text, TEXT_BYTES)
    return [text.toString('latin1', 0, text.indexOf(0)), peer.readUInt16BE(PORT_OFFSET)].join(':')
  }
  return undefined
}

function loadLibc() {
  return loadWithFfi(({ dlopen }) =>
    dlopen(null, {
      getsockopt: { arguments: ['i32', 'i32', 'i32', 'pointer', 'pointer'], return: 'i32' },
      inet_ntop: { arguments: ['i32', 'pointer', 'pointer', 'u32'], return: 'pointer' },
    }),
  )
}

import type { Socket } from 'node:net'
import { resetPeerOf } from '../system/reset-peer.ts'
import { parentOf, socketInternals } from '../system/socket-internals.ts'

export const UNKNOWN_REMOTE = '?:0'

/** Holds the client address that a proxy reported, or that of a connection that has been reset. */
const CLIENT = Symbol('client')

interface ClientSocket extends Socket {
  [CLIENT]?: string | undefined
}

/** Without socket internals: the open sockets that have a reported address, by `endpointsOf`, so that a TLS socket can find its own. */
const proxied = new Map<string, ClientSocket>()

/** Returns the client's `address:port`. After the socket closes, the address is known only if it was read earlier. */
export function remoteOf(socket: ClientSocket): string {
  if (proxied.size > 0) socket[CLIENT] ??= proxied.get(endpointsOf(socket))?.[CLIENT]
  const below: ClientSocket | undefined = parentOf(socket)
  const known = socket[CLIENT] ?? below?.[CLIENT]
  if (known !== undefined) return known
  const { remoteAddress, remotePort } = socket.remoteAddress === undefined ? (below ?? socket) : socket
  // join() creates a flat string, which takes a third of the memory of a concatenated one.
  if (remoteAddress !== undefined) return [remoteAddress, remotePort].join(':')
  socket[CLIENT] = resetPeerOf(below ?? socket)
  return socket[CLIENT] ?? UNKNOWN_REMOTE
}

/** Overrides the socket's peer address with `client`, given as `address:port`. */
export function setRemote(socket: ClientSocket, client: string): void {
  socket[CLIENT] = client
  if (socketInternals.areAvailable || socket.destroyed) return
  const endpoints = endpointsOf(socket)
  proxied.set(endpoints, socket)
  socket.once('close', () => {
    if (proxied.get(endpoints) === socket) proxied.delete(endpoints)
  })
}

/** Identifies an open TCP connection. A TLS socket and the socket below it have the same value. */
export function endpointsOf(socket: Socket): string {
  return [socket.remoteAddress, socket.remotePort, socket.localAddress, socket.localPort].join(' ')
}

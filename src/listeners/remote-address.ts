import type { Socket } from 'node:net'
import { parentOf, socketInternals } from '../system/socket-internals.ts'

/** Holds the client address that a proxy reported. */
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
  const { remoteAddress, remotePort } = socket.remoteAddress === undefined ? (below ?? socket) : socket
  // join() creates a flat string, which takes a third of the memory of a concatenated one.
  return socket[CLIENT] ?? below?.[CLIENT] ?? [remoteAddress ?? '?', remotePort ?? 0].join(':')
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

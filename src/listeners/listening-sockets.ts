/**
 * Node.js accepts one connection per listening socket and event loop turn. With one socket, a busy node would accept only clients that have
 * timed out in the kernel's backlog, so a port has several, joined by SO_REUSEPORT.
 */
import { once } from 'node:events'
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { systemErrorCode } from '../../core/errors.ts'
import type { ListenAddress } from './listener.ts'
import { openFilesMax } from './open-files.ts'

const SOCKETS_MAX = 64
/** A process with a low limit on open files has few clients, and no descriptors to spare. */
const FILES_PER_SOCKET = 256
/** For all sockets of a port together. A longer backlog would hold clients beyond their timeouts. */
const BACKLOG = 4096

interface SocketOptions extends Pick<ListenAddress, 'host' | 'port'> {
  /** True if other workers listen on the port too. */
  readonly isShared: boolean
  /** The options of accepted sockets. */
  readonly accepted: {
    readonly pauseOnConnect: boolean
    readonly noDelay: boolean
    readonly allowHalfOpen: boolean
  }
}

/** Returns at least one listening server. Rejects with the system error, which is ENOTSUP if the system cannot share a shared port. */
export async function openListeningSockets(
  { host, port, isShared, accepted }: SocketOptions,
  onSocket: (socket: Socket, socketCount: number) => void,
): Promise<Server[]> {
  const open = async (count: number, reusePort: boolean): Promise<Server[]> => {
    const servers: Server[] = []
    try {
      while (servers.length < count) {
        const server = createServer(accepted, socket => onSocket(socket, count))
        await once(server.listen({ host, port, reusePort, backlog: Math.ceil(BACKLOG / count) }), 'listening')
        servers.push(server)
        // Resolves a host name and port 0 only once.
        ;({ address: host, port } = server.address() as AddressInfo)
      }
      return servers
    } catch (error) {
      for (const server of servers) server.close()
      throw error
    }
  }
  const socketCount = Math.min(SOCKETS_MAX, Math.ceil(openFilesMax() / FILES_PER_SOCKET))
  // An exclusive socket fails with EADDRINUSE where SO_REUSEPORT would join the sockets of another broker.
  if (!isShared) for (const probe of await open(1, false)) probe.close()
  try {
    return await open(socketCount, true)
  } catch (error) {
    if (isShared || systemErrorCode(error) !== 'ENOTSUP') throw error
    return open(1, false)
  }
}

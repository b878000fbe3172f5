import type { Socket } from 'node:net'
import type { ByteStream } from '../core/ports/byte-stream.ts'
import { afterProxyHeader } from './behind-proxy.ts'
import type { Listener, ListenAddress, ListenerComponents } from './listener.ts'
import { whileFilesLast } from './open-files.ts'
import { ReadBuffers } from './read-buffers.ts'
import { SocketStream } from './socket-stream.ts'

/** Clients whose connections another process took, and gives to this one. */
export interface HandedSockets {
  /** `listener`: of `mqtt.listeners`, undefined for the plain port. `read`: what the client has sent so far. */
  onSocket(listener: string | undefined, take: (socket: Socket, read: Uint8Array) => void): void
}

/** A listener whose port another process has. */
export function takeHanded(
  sockets: HandedSockets,
  { name, host, port, proxies = [] }: ListenAddress,
  components: Pick<ListenerComponents, 'ended'>,
  onConnection: (stream: ByteStream) => void,
): Listener {
  const buffers = new ReadBuffers()
  let isOpen = true
  const serve = afterProxyHeader(proxies, components, socket => {
    if (isOpen) onConnection(new SocketStream(socket, buffers))
    else socket.destroy()
  })
  const admit = whileFilesLast(components, serve)
  sockets.onSocket(name, (socket, read) => {
    if (read.length > 0) socket.unshift(read)
    admit(socket)
  })
  const address = `${host.includes(':') ? `[${host}]` : host}:${port}`
  return {
    address,
    url: `mqtt://${address}`,
    reload: () => Promise.resolve(() => undefined),
    close: () => {
      isOpen = false
      return Promise.resolve()
    },
  }
}

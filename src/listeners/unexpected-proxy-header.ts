import type { Socket } from 'node:net'
import type { Server } from 'node:tls'
import type { ListenerComponents } from './listener.ts'
import { startsWithProxyHeader, UNEXPECTED_PROXY_HEADER } from './proxy-header.ts'
import { remoteOf } from './remote-address.ts'
import { noteHandshakeFailure } from './tls-failure.ts'

/** A load balancer sends its header at once. A connection that is silent for longer is left to the server's own timeouts. */
const SILENCE_MS_MAX = 500

/**
 * Inspects a connection's first bytes before Node's TLS consumes them, because OpenSSL reports a PROXY header like any other input that is
 * not TLS. The native engine passes such input to Node's TLS. Call it before adding other `connection` listeners.
 */
export function refuseProxyHeaders(server: Server, { ended }: Pick<ListenerComponents, 'ended'>): void {
  const handlers = server.listeners('connection')
  server.removeAllListeners('connection').on('connection', (socket: Socket) => {
    const remote = remoteOf(socket)
    const inspect = (): void => {
      if (socket.readableLength > 0) {
        const input = socket.read(socket.readableLength) as Buffer
        if (startsWithProxyHeader(input)) {
          ended.note('not-mqtt', { remote, detail: UNEXPECTED_PROXY_HEADER })
          socket.destroy()
          return
        }
        socket.unshift(input)
      }
      for (const handler of handlers) handler.call(server, socket)
    }
    if (socket.readableLength > 0) return inspect()
    awaitInput(socket, inspect, error => {
      noteHandshakeFailure(ended, error?.code ?? error?.message ?? 'ECONNRESET', remote)
      socket.destroy()
    })
  })
}

/** Calls `proceed` once input is buffered or `SILENCE_MS_MAX` has passed, or `onClosed` if the connection ends first. */
function awaitInput(
  socket: Socket,
  proceed: () => void,
  onClosed: (error?: NodeJS.ErrnoException) => void,
): void {
  const finish = (next: () => void): void => {
    clearTimeout(timer)
    socket.off('readable', onReadable).off('end', onEnd).off('error', onEnd)
    next()
  }
  const onReadable = (): void => {
    if (socket.readableLength > 0) finish(proceed)
    else socket.read() // triggers `end`
  }
  const onEnd = (error?: Error): void => finish(() => onClosed(error))
  const timer = setTimeout(() => finish(socket.destroyed ? onClosed : proceed), SILENCE_MS_MAX)
  socket.on('readable', onReadable).on('end', onEnd).on('error', onEnd)
}

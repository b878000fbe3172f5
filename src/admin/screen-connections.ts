import type { Socket } from 'node:net'
import { Server as TlsServer } from 'node:tls'
import type { FastifyInstance } from 'fastify'
import { rawErrorResponse } from './error-responses.ts'

const TLS_HANDSHAKE_RECORD = 0x16

/** Returns the length of a PROXY header, undefined if more bytes are needed, or a string if the bytes are not a valid header. */
export type ProxyHeaderParser = (bytes: Buffer) => { readonly byteCount: number } | string | undefined

/**
 * Lets connections begin with an optional PROXY protocol header, which load balancers such as AWS NLB also send on health checks. The
 * header is discarded: its address is never trusted, and the audit log keeps the address of the socket.
 *
 * On an HTTPS port, it also answers plain HTTP with an error, where OpenSSL would only close the connection.
 */
export function screenConnections(app: FastifyInstance, parse: ProxyHeaderParser, timeoutMs: number): void {
  const { server } = app
  const isTls = server instanceof TlsServer
  const httpListeners = server.listeners('connection') as ((socket: Socket) => void)[]
  /** On shutdown, the HTTP server would not close the sockets that are still here or in a TLS handshake. */
  const sockets = new Set<Socket>()
  server.removeAllListeners('connection')
  server.on('connection', (socket: Socket) => {
    let received = Buffer.alloc(0)
    const destroy = (): void => void socket.destroy()
    const timer = setTimeout(destroy, timeoutMs)
    const release = (): void => {
      clearTimeout(timer)
      sockets.delete(socket)
    }
    const onData = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk])
      const header = parse(received)
      if (header === undefined) return
      const rest = typeof header === 'string' ? received : received.subarray(header.byteCount)
      if (rest.length === 0) return
      socket.off('data', onData)
      if (isTls && rest[0] !== TLS_HANDSHAKE_RECORD)
        return void socket.end(rawErrorResponse(426, 'this port serves only HTTPS; use https://'))
      clearTimeout(timer)
      socket.off('error', destroy).off('end', destroy).pause().unshift(rest)
      for (const listener of httpListeners) listener.call(server, socket)
      // A TLS socket reads the buffered bytes itself on the next tick; resuming would discard them.
      if (!isTls) socket.resume()
    }
    sockets.add(socket)
    socket.on('data', onData).on('error', destroy).on('end', destroy).on('close', release)
  })
  app.addHook('preClose', async () => {
    for (const socket of sockets) socket.destroy()
  })
}

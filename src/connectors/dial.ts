import { connect as connectTcp, isIP } from 'node:net'
import { connect as connectTls } from 'node:tls'
import type { DialOptions } from '../core/ports/bridges.ts'
import type { ByteStream } from '../core/ports/byte-stream.ts'
import { ReadBuffers } from '../listeners/read-buffers.ts'
import { SocketStream } from '../listeners/socket-stream.ts'

/** Implements `Dial` with TCP and TLS sockets. */
export function dial(url: string, options: DialOptions): Promise<ByteStream> {
  return new Promise((resolve, reject) => {
    const { protocol, hostname, port } = new URL(url)
    const host = hostname.replace(/^\[|\]$/g, '')
    const isTls = protocol === 'mqtts:'
    const { timeoutMs, ca, cert, key, alpn, serverName = isIP(host) === 0 ? host : undefined } = options
    const socket = isTls
      ? connectTls({
          ...{ host, port: Number(port || 8883), ca, cert, key, servername: serverName },
          ALPNProtocols: alpn === undefined ? undefined : [alpn],
        })
      : connectTcp({ host, port: Number(port || 1883) })
    socket.setTimeout(timeoutMs, () => socket.destroy(new Error(`timed out after ${timeoutMs} ms`)))
    socket.once('error', (error: NodeJS.ErrnoException) => {
      // If the host has several addresses, the error has a code but no message.
      reject(error.message === '' ? new Error(error.code) : error)
    })
    socket.once(isTls ? 'secureConnect' : 'connect', () => {
      socket.setTimeout(0)
      resolve(new SocketStream(socket, new ReadBuffers()))
    })
  })
}

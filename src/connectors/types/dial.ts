import { connect as connectTcp, isIP } from 'node:net'
import { connect as connectTls } from 'node:tls'
import type { Dial } from '../../../core/ports/bridges.ts'
import { ReadBuffers } from '../../listeners/read-buffers.ts'
import { SocketStream } from '../../listeners/socket-stream.ts'
import { SocketProgress } from '../../system/socket-progress.ts'
import { readTls } from './read-tls.ts'

export const dial: Dial = async (url, { tls = {}, timeoutMs }, context) => {
  const pems = await readTls(tls, context)
  return new Promise((resolve, reject) => {
    const { protocol, hostname, port } = new URL(url)
    const host = hostname.replace(/^\[|\]$/g, '')
    const isTls = protocol === 'mqtts:'
    const { alpn, serverName = isIP(host) === 0 ? host : undefined } = tls
    const socket = isTls
      ? connectTls({
          host,
          port: Number(port || 8883),
          ...pems,
          servername: serverName,
          ALPNProtocols: alpn === undefined ? undefined : [alpn],
        })
      : connectTcp({ host, port: Number(port || 1883) })
    socket.setTimeout(timeoutMs, () => socket.destroy(new Error(`timed out after ${timeoutMs} ms`)))
    socket.once('error', (error: NodeJS.ErrnoException) => {
      // If several addresses of the host were tried and all failed, the error is an AggregateError without a message, so report its code.
      reject(error.message === '' ? new Error(error.code) : error)
    })
    socket.once(isTls ? 'secureConnect' : 'connect', () => {
      socket.setTimeout(0)
      const progress = new SocketProgress().add(socket).read
      resolve(Object.assign(new SocketStream(socket, new ReadBuffers()), { progress }))
    })
  })
}

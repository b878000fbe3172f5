import type { Socket } from 'node:net'
import { addressOf } from '../../core/address-of.ts'
import { limits } from '../../core/limits.ts'
import type { ListenerComponents } from './listener.ts'
import { parseProxyHeader, type ProxyHeader } from './proxy-header.ts'
import { remoteOf, setRemote } from './remote-address.ts'
import { TrustedProxies } from './trusted-proxies.ts'

/**
 * Returns a connection handler that reads a PROXY header from peers in `proxies` (addresses or CIDR networks) before
 * calling `serve`, and closes the connection if there is no valid header. Other peers are served at once.
 */
export function afterProxyHeader(
  proxies: readonly string[],
  { ended }: Pick<ListenerComponents, 'ended'>,
  serve: (socket: Socket) => void,
): (socket: Socket) => void {
  if (proxies.length === 0) return serve
  const trusted = new TrustedProxies(proxies)
  return socket => {
    const remote = remoteOf(socket)
    if (!trusted.has(addressOf(remote))) {
      serve(socket)
      return
    }
    awaitHeader(socket, found => {
      if (typeof found === 'string') {
        ended.note('not-mqtt', { remote, detail: `${found}; this address is listed in proxyProtocol` })
      } else if (found === undefined) {
        // Typically a TCP health check.
        ended.note('silent', {
          remote,
          detail: 'the load balancer closed the connection without a PROXY header',
        })
      } else {
        if (found.client !== undefined) setRemote(socket, found.client)
        serve(socket)
        return
      }
      socket.destroy()
    })
  }
}

/** Consumes only the PROXY header. `done` gets the header, an error message, or undefined if the peer closed without sending. */
function awaitHeader(socket: Socket, done: (found: ProxyHeader | string | undefined) => void): void {
  let bytes = Buffer.alloc(0)
  const finish = (found: ProxyHeader | string | undefined): void => {
    clearTimeout(timer)
    socket.off('readable', onReadable).off('end', onEnd).off('close', onEnd).off('error', onError)
    done(found)
  }
  const onReadable = (): void => {
    const chunk = socket.read() as Buffer | null
    if (chunk === null) return
    bytes = Buffer.concat([bytes, chunk])
    const found = parseProxyHeader(bytes)
    if (found === undefined) return
    if (typeof found !== 'string' && bytes.length > found.byteCount)
      socket.unshift(bytes.subarray(found.byteCount))
    finish(found)
  }
  const onEnd = (): void => finish(bytes.length === 0 ? undefined : 'the PROXY header was truncated')
  const onError = (): void => undefined // a close event follows
  const timer = setTimeout(
    () => finish('timed out waiting for a complete PROXY header'),
    limits.connectTimeoutMs,
  )
  socket.on('readable', onReadable).on('end', onEnd).on('close', onEnd).on('error', onError)
}

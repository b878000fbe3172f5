import type { IncomingMessage, Server, ServerOptions, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { WebSocketServer, type ServerOptions as WebSocketOptions } from 'ws'
import { limits } from '../../core/limits.ts'
import { systemErrorCode } from '../../core/errors.ts'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { CLOSE_TIMEOUT_MS, closeDeadline } from './close-deadline.ts'
import type { ListenerComponents, UpgradeOptions } from './listener.ts'
import { NativeSocket } from './native/native-socket.ts'
import { startsWithProxyHeader, UNEXPECTED_PROXY_HEADER } from './proxy-header.ts'
import { remoteOf, setRemote } from './remote-address.ts'
import { TrustedProxies } from './trusted-proxies.ts'
import { heartbeatSelector } from './web-socket-heartbeat.ts'
import { WebSocketStream } from './web-socket-stream.ts'

const { STATUS_CODES } = process.getBuiltinModule('node:http')

/** The accepted subprotocols in order of preference. MQTT 3.1 clients request the second. */
const SUBPROTOCOLS = ['mqtt', 'mqttv3.1'] as const

/** HTTP(S) server options. The timeouts drop a peer that does not complete its upgrade request in time. */
export const upgradeServerOptions = {
  headersTimeout: limits.connectTimeoutMs,
  requestTimeout: limits.connectTimeoutMs,
  connectionsCheckingInterval: 1000,
  // Above Node's default, because browsers send every cookie of the domain with the upgrade request.
  maxHeaderSize: 64 * 1024,
} as const satisfies ServerOptions

/** Upgrades requests for `path` that offer an MQTT subprotocol. Refuses other requests with a one-line explanation. */
export function acceptUpgrades(
  server: Server,
  { path, messageBytesMax, trustedProxies = [], heartbeatMs = 0 }: UpgradeOptions,
  { ended }: Pick<ListenerComponents, 'ended'>,
  onConnection: (stream: ByteStream) => void,
): void {
  const options: WebSocketOptions & { readonly closeTimeout: number } = {
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: messageBytesMax,
    closeTimeout: CLOSE_TIMEOUT_MS, // missing from the library's type declarations
    handleProtocols: chooseSubprotocol,
  }
  const webSockets = new WebSocketServer(options)
  const proxies = new TrustedProxies(trustedProxies)
  const heartbeatFor = heartbeatSelector(heartbeatMs)
  const refuse = (socket: Socket, status: number, line: string): void => {
    ended.note('websocket', { remote: remoteOf(socket), detail: line })
    refuseUpgrade(socket, status, line)
  }
  server.on('request', (request, response) => {
    const detail = `an HTTP request without an upgrade: ${request.method} ${request.url}`
    ended.note('websocket', { remote: remoteOf(request.socket), detail })
    refuseRequest(response)
  })
  server.on('clientError', (error: Error & { readonly rawPacket?: Buffer }, socket: Socket) => {
    const code = systemErrorCode(error)
    if (error.rawPacket !== undefined && startsWithProxyHeader(error.rawPacket)) {
      ended.note('not-mqtt', { remote: remoteOf(socket), detail: UNEXPECTED_PROXY_HEADER })
      socket.destroy()
    } else if (!socket.writable) socket.destroy()
    else if (code === 'ERR_HTTP_REQUEST_TIMEOUT') refuse(socket, 408, 'Timed out waiting for the request.')
    else if (code === 'HPE_HEADER_OVERFLOW') refuse(socket, 431, 'The request headers are too large.')
    else refuse(socket, 400, 'This port speaks MQTT over WebSocket, but the request is not HTTP.')
  })
  server.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
    const forwardedFor = request.headers['x-forwarded-for'] // Node joins repeated headers with commas
    if (typeof forwardedFor === 'string')
      setRemote(socket, proxies.forwardedClient(remoteOf(socket), forwardedFor))
    if (path !== '*' && request.url?.split('?', 1)[0] !== path) {
      refuse(socket, 404, `MQTT over WebSocket is served at ${path}.`)
    } else if (!offersMqtt(request)) {
      refuse(socket, 400, 'The WebSocket subprotocol "mqtt" is required.') // [MQTT-6.0.0-3]
    } else {
      let isUpgraded = false
      webSockets.handleUpgrade(request, socket, head, webSocket => {
        isUpgraded = true
        onConnection(new WebSocketStream(webSocket, socket, heartbeatFor(request)))
      })
      // `handleUpgrade` is synchronous; if it did not call back, it has already sent an error response or destroyed the socket.
      if (!isUpgraded)
        ended.note('websocket', { remote: remoteOf(socket), detail: 'a malformed upgrade request' })
    }
  })
}

/**
 * Returns a function that has an HTTPS server read requests from a connection of the native TLS engine. Call it before the server gets
 * `secureConnection` handlers that expect Node's TLS.
 */
export function httpAcceptor(server: Server): (stream: ByteStream) => void {
  const handlers = server.listeners('secureConnection')
  return stream => {
    // eslint-disable-next-line @typescript-eslint/no-unsafe-class-instance-assignment -- the HTTP server accepts any duplex stream
    const socket = new NativeSocket(stream) as Duplex as Socket
    setRemote(socket, stream.remote)
    for (const handler of handlers) handler.call(server, socket)
  }
}

function offersMqtt({ headers }: IncomingMessage): boolean {
  const offered = (headers['sec-websocket-protocol'] ?? '').split(',').map(name => name.trim())
  return SUBPROTOCOLS.some(name => offered.includes(name))
}

/** Selects the subprotocol for the upgrade response [MQTT-6.0.0-4]. */
function chooseSubprotocol(offered: ReadonlySet<string>): string | false {
  return SUBPROTOCOLS.find(name => offered.has(name)) ?? false
}

function refuseRequest(response: ServerResponse): void {
  response.writeHead(426, {
    Connection: 'Upgrade, close',
    Upgrade: 'websocket',
    'Content-Type': 'text/plain',
  })
  response.end('This port speaks MQTT over WebSocket.\n')
}

function refuseUpgrade(socket: Socket, status: number, line: string): void {
  const deadline = closeDeadline(socket)
  socket.on('error', () => {
    // The socket is being closed anyway.
  })
  socket.on('close', () => clearTimeout(deadline))
  socket.resume()
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nConnection: close\r\nContent-Type: text/plain\r\n` +
      `Content-Length: ${line.length + 1}\r\n\r\n${line}\n`,
  )
}

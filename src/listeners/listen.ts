import type { Server as HttpServer } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import {
  createServer as createTlsServer,
  type Server as TlsServer,
  type TlsOptions as TlsServerOptions,
} from 'node:tls'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import { GrapevineError, systemErrorCode } from '../../core/errors.ts'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { acceptBatch } from './accept-batch.ts'
import { afterProxyHeader } from './behind-proxy.ts'
import { ConnectionLimit } from './connection-limit.ts'
import { afterAdmission } from './handshake-admission.ts'
import { openListeningSockets } from './listening-sockets.ts'
import { NativeTls } from './native/native-tls.ts'
import { withDescriptorReserve } from './open-files.ts'
import { parkWhileOverloaded } from './parked-connections.ts'
import { CertificateScreen, screenCertificates } from './peer-certificate.ts'
import { remoteOf, UNKNOWN_REMOTE } from './remote-address.ts'
import {
  type Listener,
  type ListenerComponents,
  type ListenerOptions,
  type TlsOptions,
  type TlsStatus,
  isHandedOver,
  listenerKey,
} from './listener.ts'
import { ReadBuffers } from './read-buffers.ts'
import { socketInternals } from '../system/socket-internals.ts'
import { limitSlowHandshakes } from './slow-handshakes.ts'
import { SocketStream } from './socket-stream.ts'
import { TicketKeys } from './ticket-keys.ts'
import { noteTlsFailure } from './tls-failure.ts'
import { readTlsFiles, type LoadedTls } from './tls-files.ts'
import { refuseProxyHeaders } from './unexpected-proxy-header.ts'

const PORT_KEYS = {
  mqtt: 'mqtt.port',
  mqtts: 'mqtt.tls.port',
  ws: 'mqtt.ws.port',
  wss: 'mqtt.wss.port',
} as const

/** Keeps the native engine's threads busy. Further handshakes wait in admission control, which can serve the newest first. */
const NATIVE_QUEUE_LENGTH = 128

/** Servers that have been closed. `server.listening` cannot tell, because they get their connections from other sockets or processes. */
const closedServers = new WeakSet<Server>()

async function tlsOptions(
  tls: TlsOptions,
  components: ListenerComponents,
): Promise<TlsServerOptions & LoadedTls> {
  return {
    requestCert: tls.clientCaFile !== undefined,
    // If the certificate is optional, an invalid one passes the handshake, and the client is refused at CONNECT.
    rejectUnauthorized: tls.requiresCertificate === true,
    ...(await readTlsFiles(tls, components)),
  }
}

/**
 * Listens for MQTT clients. `accept` must synchronously either listen to the stream or destroy it.
 * Rejects with PORT_IN_USE, ADDRESS_UNAVAILABLE, TLS_FILES_UNUSABLE, or a system error that `listenError` does not convert.
 */
export async function listen(
  options: ListenerOptions,
  { ended, ...others }: ListenerComponents,
  accept: (stream: ByteStream) => void,
): Promise<Listener> {
  const { protocol, name: listener } = options
  const components: ListenerComponents = {
    ...others,
    ended: { note: (cause, connection) => ended.note(cause, { ...connection, listener }) },
  }
  const onConnection = (server: Server, stream: ByteStream): void => {
    if (closedServers.has(server)) stream.destroy()
    else accept(stream)
  }
  switch (protocol) {
    case 'mqtt': {
      const buffers = new ReadBuffers()
      const addToBatch = acceptBatch(components.clock)
      const server = createServer(socket => {
        const stream = new SocketStream(socket, buffers)
        onConnection(server, stream)
        addToBatch(stream)
      })
      return bind(server, options, components)
    }
    case 'mqtts': {
      const buffers = new ReadBuffers()
      const tls = await tlsOptions(options.tls, components)
      const server = createTlsServer(tls, socket => onConnection(server, new SocketStream(socket, buffers)))
      return bindTls(server, options, components, tls, accept)
    }
    case 'ws': {
      const { acceptUpgrades, upgradeServerOptions } = await import('./web-socket-upgrade.ts')
      const server = process.getBuiltinModule('node:http').createServer(upgradeServerOptions)
      acceptUpgrades(server, options, components, stream => onConnection(server, stream))
      return bind(server, options, components)
    }
    case 'wss': {
      const { acceptUpgrades, httpAcceptor, upgradeServerOptions } = await import('./web-socket-upgrade.ts')
      const tls = await tlsOptions(options.tls, components)
      const server = createHttpsServer({ ...upgradeServerOptions, ...tls })
      acceptUpgrades(server, options, components, stream => onConnection(server, stream))
      return bindTls(server, options, components, tls, httpAcceptor(server))
    }
  }
}

async function bind(
  server: Server & Partial<Pick<HttpServer, 'closeAllConnections'>>,
  options: ListenerOptions,
  components: ListenerComponents,
  limit = new ConnectionLimit(options.connectionsMax, components),
  isEngineBusy?: () => boolean,
): Promise<Listener> {
  const { protocol } = options
  const { clock, logger } = components
  screenConnections(server, options, limit, components, isEngineBusy)
  const sockets = await open(server, options, components)
  server.emit('listening') // starts the request timeouts of an HTTP server
  const address = addressOf(sockets[0], options)
  const url = `${protocol}://${address}`
  const path = protocol === 'ws' || protocol === 'wss' ? options.path : ''
  if (!socketInternals.areAvailable)
    logger.warn(
      'this Node.js version has unknown socket internals: the listener is slower, and discards unread input after a connection reset; use Node.js 26',
      { event: 'listener.socket-fallback', url },
    )
  const failures = new ThrottledLog(clock, (error, count) => {
    logger.warn('failed to accept client connections; the listener is still running', {
      event: 'listener.accept-failed',
      url,
      error,
      count,
    })
  })
  for (const each of [server, ...sockets])
    each.on('error', error => failures.note(systemErrorCode(error) ?? error.message))
  return {
    address,
    url: path === '*' ? url : url + path,
    reload: () => Promise.resolve(() => undefined),
    close: () => {
      closedServers.add(server)
      // Not awaited: the callback waits for the last client, but the port is free at once.
      for (const each of [server, ...sockets]) each.close()
      server.closeAllConnections?.() // closes only HTTP connections that have not been upgraded
      return Promise.resolve()
    },
  }
}

/** Binds the port, or takes its connections from the primary process. Returns the listening sockets, if any. */
async function open(
  server: Server,
  options: ListenerOptions,
  components: ListenerComponents,
): Promise<Server[]> {
  const { handed, admission } = components
  const { protocol, host, port } = options
  if (handed?.isDedicated === true) return []
  if (handed === undefined || !isHandedOver(options)) {
    const isPlain = protocol === 'mqtt'
    const accepted = { pauseOnConnect: isPlain, noDelay: !isPlain, allowHalfOpen: protocol === 'ws' }
    try {
      const serve = (socket: Socket): void => void server.emit('connection', socket)
      const sockets = await openListeningSockets(
        { host, port, accepted, isShared: handed !== undefined },
        (socket, socketCount) => {
          admission?.noteAccepted(socketCount)
          serve(socket)
        },
      )
      // Parked connections cannot count towards a limit: their closes go unnoticed, so abandoned attempts would use it up.
      if (isPlain && options.connectionsMax === undefined) parkWhileOverloaded(sockets, components, serve)
      return sockets
    } catch (error) {
      if (handed === undefined || systemErrorCode(error) !== 'ENOTSUP') throw listenError(error, options)
    }
  }
  handed.admission = admission
  handed.onSocket(listenerKey(options), socket => void server.emit('connection', socket))
  return []
}

/** Enforces the limit and the descriptor reserve, reads any PROXY header and awaits admission, before the server's own handlers run. */
function screenConnections(
  server: Server,
  { protocol, proxies = [] }: ListenerOptions,
  limit: ConnectionLimit,
  components: ListenerComponents,
  isEngineBusy: (() => boolean) | undefined,
): void {
  const listeners = server.listeners('connection')
  const serve = (socket: Socket): void => {
    if (closedServers.has(server)) socket.destroy()
    else for (const listener of listeners) listener.call(server, socket)
  }
  const admit = protocol === 'mqtt' ? serve : afterAdmission(components, serve, isEngineBusy)
  const screen = withDescriptorReserve(components, afterProxyHeader(proxies, components, admit))
  server.removeAllListeners('connection')
  server.on('connection', socket => {
    components.clock.coalescing?.onAccepted()
    // Bans and limits by address could not apply to such a client.
    if (remoteOf(socket) === UNKNOWN_REMOTE) socket.destroy()
    else if (limit.admit(socket)) screen(socket)
  })
}

/** Unless it is disabled, the native engine serves the connections that it can, and passes them to `acceptNative`. */
async function bindTls(
  server: TlsServer,
  options: Extract<ListenerOptions, { readonly protocol: 'mqtts' | 'wss' }>,
  components: ListenerComponents,
  loaded: LoadedTls,
  acceptNative: (stream: ByteStream) => void,
): Promise<Listener> {
  refuseProxyHeaders(server, components)
  server.prependListener('connection', remoteOf) // caches the address for logging a failed handshake
  const nodeCount = countSecureConnections(server)
  const screen = new CertificateScreen(options.tls.requiresCertificate === true, loaded, components)
  limitSlowHandshakes(server, components.clock)
  screenCertificates(server, screen)
  const ticketKeys =
    components.handed &&
    new TicketKeys(server, components.handed, {
      key: listenerKey(options),
      isHandedOver: isHandedOver(options),
      filesDigest: loaded.filesDigest,
    })
  const limit = new ConnectionLimit(options.connectionsMax, components)
  const alpnProtocol = options.protocol === 'wss' ? 'http/1.1' : undefined // as Node's HTTPS server selects
  const accept = (stream: ByteStream): void => {
    if (closedServers.has(server)) stream.destroy()
    else acceptNative(stream)
  }
  const attached =
    options.tls.engine === 'node'
      ? undefined
      : NativeTls.attach({ server, components, limit, screen, ticketKeys, alpnProtocol, accept })
  const native = typeof attached === 'string' ? undefined : attached
  native?.configure(loaded)
  const isEngineBusy = native && (() => native.dispatcher.engine.queuedHandshakes() >= NATIVE_QUEUE_LENGTH)
  const listener = await bind(server, options, components, limit, isEngineBusy)
  // Prepended, so that an HTTPS server does not try to send an HTTP response first.
  server.prependListener('tlsClientError', (error, socket) => {
    noteTlsFailure(components.ended, error, socket)
    socket.destroy() // Node reports a handshake timeout but leaves the socket open
  })
  let current = loaded
  return {
    ...listener,
    get tls(): TlsStatus {
      const fallbackReason = typeof attached === 'string' ? attached : native?.fallbackReason
      return {
        engine: native !== undefined && fallbackReason === undefined ? 'native' : 'node',
        fallbackReason,
        certificateEndsMs: current.certificateEndsMs,
        validities: current.validities,
        source: current.source,
        connections: { native: native?.streamCount ?? 0, node: nodeCount() },
      }
    },
    reload: async () => {
      const context = await readTlsFiles(options.tls, components)
      return () => {
        server.setSecureContext(context)
        ticketKeys?.renew(context.filesDigest)
        current = context
        screen.authorities = context.authorities
        screen.revocations = context.revocations
        native?.configure(context)
      }
    },
  }
}

/** Returns a function that reports the server's established connections. */
function countSecureConnections(server: TlsServer): () => number {
  let count = 0
  const onClose = (): void => {
    count--
  }
  server.on('secureConnection', socket => {
    count++
    socket.on('close', onClose)
  })
  return () => count
}

/** Returns `host:port`. */
function addressOf(socket: Server | undefined, options: ListenerOptions): string {
  const { address = options.host, port = options.port } = (socket?.address() ?? {}) as Partial<AddressInfo>
  return address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`
}

/** Converts a known listen error into a `GrapevineError` that names the configuration key. */
export function listenError(error: unknown, { protocol, name, host, port }: ListenerOptions): unknown {
  const code = systemErrorCode(error)
  const key = name === undefined ? `--${PORT_KEYS[protocol]}` : `--mqtt.listeners for ${name}`
  switch (code) {
    case 'EADDRINUSE':
      return new GrapevineError(
        'PORT_IN_USE',
        `${host}:${port} is in use by another process; stop it, or choose another port with ${key}`,
        { cause: error },
      )
    case 'EACCES':
    case 'EADDRNOTAVAIL':
    case 'ENOTFOUND':
      return new GrapevineError(
        'ADDRESS_UNAVAILABLE',
        `cannot listen on ${host}:${port} (${code}); check ${key} and its host`,
        { cause: error },
      )
    default:
      return error
  }
}

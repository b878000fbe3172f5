import { readFileSync } from 'node:fs'
import { connect, type OnReadOpts, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { connect as connectTls, createSecureContext, type SecureContext } from 'node:tls'
import { createWebSocketStream, WebSocket } from 'ws'

export interface SocketOptions {
  port: number
  /** A Unix socket to connect to instead of `port`. */
  path?: string
  /** The broker's self-signed certificate, if `port` is a TLS port. */
  certFile?: string | undefined
  /** The only key exchange that a TLS client offers. Default: those of Node.js. */
  keyExchange?: 'X25519' | 'P-384' | undefined
  /** The client's own loopback address. */
  localAddress?: string
  /** True if `port` is a WebSocket port. Only `openStream` supports it. */
  isWebSocket?: boolean
}

/** TLS contexts are cached, so that connections do not each spend CPU time on creating one. */
const contexts = new Map<string, SecureContext>()

/** Connects to a broker on loopback, over TLS if the target has a certificate. */
export function openSocket(
  { port, path, certFile, keyExchange, localAddress }: SocketOptions,
  onread?: OnReadOpts,
): Socket {
  const options = { port, path, host: '127.0.0.1', localAddress, onread }
  if (certFile === undefined) return connect(options)
  const key = [certFile, keyExchange].join()
  const secureContext =
    contexts.get(key) ?? createSecureContext({ ca: readFileSync(certFile), ecdhCurve: keyExchange })
  contexts.set(key, secureContext)
  return connectTls({ ...options, secureContext })
}

/** Opens a stream for MQTT packets: a socket, or a WebSocket on that socket. */
export function openStream(options: SocketOptions): Duplex {
  const createConnection = () => openSocket(options).setNoDelay()
  if (options.isWebSocket !== true) return createConnection()
  const url = `ws://127.0.0.1:${options.port}/mqtt`
  const webSocket = new WebSocket(url, 'mqtt', { createConnection, perMessageDeflate: false })
  const stream = createWebSocketStream(webSocket)
  // Unlike a socket, the stream would stay half open.
  webSocket.once('close', () => stream.destroy())
  return stream
}

/** Each device has its own loopback address, because a node chooses the worker of a TLS client by its address. */
export function deviceAddress(device: number): string {
  return `127.${1 + (device >> 16)}.${(device >> 8) & 0xff}.${device & 0xff}`
}

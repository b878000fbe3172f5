import { readFileSync } from 'node:fs'
import { connect, type OnReadOpts, type Socket } from 'node:net'
import { connect as connectTls, createSecureContext, type SecureContext } from 'node:tls'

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

/** Each device has its own loopback address, because a node chooses the worker of a TLS client by its address. */
export function deviceAddress(device: number): string {
  return `127.${1 + (device >> 16)}.${(device >> 8) & 0xff}.${device & 0xff}`
}

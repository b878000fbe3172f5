import type { Socket } from 'node:net'
import type { ConnectionEndLog } from '../../core/logging/connection-end-log.ts'
import type { Admission } from '../../core/ports/admission.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { WorkerTickets } from './ticket-keys.ts'
import type { LoadedTls, TlsFiles, TlsSource } from './tls-files.ts'
import type { Validity } from './validity.ts'

export interface ListenAddress {
  /** The listener's name; set only for an entry of `mqtt.listeners`. */
  readonly name?: string | undefined
  readonly host: string
  /** 0 selects a free port. */
  readonly port: number
  /** Maximum concurrent connections; further ones are closed immediately. */
  readonly connectionsMax?: number | undefined
  /** Addresses and networks of load balancers that start each connection with a PROXY header. */
  readonly proxies?: readonly string[]
}

/** TLS files and the client certificate policy. */
export interface TlsOptions extends TlsFiles {
  /** If true, a connection is closed unless the client presents a valid certificate that chains to a CA in `clientCaFile`. */
  readonly requiresCertificate?: boolean
  /** Unless this is `node`, the listener uses the native engine if it can. */
  readonly engine?: 'auto' | 'native' | 'node'
}

export interface TlsStatus extends Pick<LoadedTls, 'certificateEndsMs'> {
  /** Of the certificates, client CAs and CRLs in use. */
  readonly validities: readonly Validity[]
  readonly source?: TlsSource
  /** The engine that new connections try first. A reload can change it. */
  readonly engine: 'native' | 'node'
  /** Why the native engine is not in use although it was requested. */
  readonly fallbackReason: string | undefined
  /** Established connections by engine. */
  readonly connections: { readonly native: number; readonly node: number }
}

export interface UpgradeOptions {
  /** The WebSocket path, or `*` for any path. A query string is ignored. */
  readonly path: string
  /** Maximum WebSocket message size. At least the maximum MQTT packet size, since a packet may be one message. */
  readonly messageBytesMax: number
  /** Addresses and networks of HTTP proxies whose X-Forwarded-For header is honoured. */
  readonly trustedProxies?: readonly string[]
  /** Time without output after which `ByteStream.heartbeat` sends an empty frame. Default: 0, never. */
  readonly heartbeatMs?: number
}

/** The `tls` files are validated before the port is bound. */
export type ListenerOptions =
  | (ListenAddress & { readonly protocol: 'mqtt' })
  | (ListenAddress & { readonly protocol: 'mqtts'; readonly tls: TlsOptions })
  | (ListenAddress & UpgradeOptions & { readonly protocol: 'ws' })
  | (ListenAddress & UpgradeOptions & { readonly protocol: 'wss'; readonly tls: TlsOptions })

export interface ListenerComponents extends ClockAndLogger {
  /** Records connections that end before they reach the MQTT layer. */
  readonly ended: Pick<ConnectionEndLog, 'note'>
  /** Without it, every handshake begins at once. */
  readonly admission?: Admission | undefined
  /** The connections that the primary process hands over; set only in a worker. */
  readonly handed?: HandedSockets | undefined
}

/** A bound port where clients connect. */
export interface Listener {
  /** The `host:port` that was actually bound. */
  readonly address: string
  /** The URL that clients use, such as `mqtt://HOST:PORT` or `wss://HOST:PORT/mqtt`. */
  readonly url: string
  /**
   * Rereads the TLS files and returns a function that applies them to new connections, and the CRLs also to the `certificate` of
   * existing ones. Rejects with TLS_FILES_UNUSABLE. Does nothing on a listener without TLS.
   */
  reload(): Promise<() => void>
  /** The current state of TLS; undefined without TLS. */
  readonly tls?: TlsStatus | undefined
  /** Stops accepting connections, including those still in a handshake. Established connections stay open. */
  close(): Promise<void>
}

/** Connections that the primary process accepted and hands over to this worker. */
export interface HandedSockets extends WorkerTickets {
  /** True for a worker that serves no clients, and so must not listen on the ports that the workers share. */
  readonly isDedicated?: boolean
  /** Set by the listeners. It learns of the primary's backlog, and limits the number of connections that are handed over at once. */
  admission?: Pick<Admission, 'noteHandedOver' | 'waitingCount'> | undefined
  /** `listener` is a `listenerKey`. Bytes that the primary process has read are back in the socket's read buffer. */
  onSocket(listener: string, take: (socket: Socket) => void): void
}

/** Returns a key that is unique among a node's listeners, as names in `mqtt.listeners` cannot start with a colon. */
export function listenerKey({ name, protocol }: ListenerOptions): string {
  return name ?? `:${protocol}`
}

/**
 * True if the primary process accepts the listener's connections and hands each to a worker, preferably the one that has its session.
 * Workers share the other ports with SO_REUSEPORT; where the system lacks that, as macOS does, those connections are handed over too.
 */
export function isHandedOver({ connectionsMax }: ListenerOptions): boolean {
  return connectionsMax === undefined
}

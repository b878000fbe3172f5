import type { ConnectionEndLog } from '../../core/logging/connection-end-log.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { HandedSockets } from './handed-sockets.ts'
import type { TlsFiles } from './tls-files.ts'
import type { UpgradeOptions } from './web-socket-upgrade.ts'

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
}

/** The `tls` files are validated before the port is bound. */
export type ListenerOptions =
  | (ListenAddress & { readonly protocol: 'mqtt' })
  | (ListenAddress & { readonly protocol: 'mqtts'; readonly tls: TlsOptions })
  | (ListenAddress & UpgradeOptions & { readonly protocol: 'ws' })
  | (ListenAddress & UpgradeOptions & { readonly protocol: 'wss'; readonly tls: TlsOptions })

export interface ListenerComponents {
  readonly clock: Clock
  readonly logger: Logger
  /** Records connections that end before they reach the MQTT layer. */
  readonly ended: Pick<ConnectionEndLog, 'note'>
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
  /** Expiry of the current server certificate, in wall-clock ms. Absent or Infinity without TLS. */
  readonly certificateEndsMs?: number
  /** Stops accepting connections, including those still in a handshake. Established connections stay open. */
  close(): Promise<void>
}

import type { Certificate } from './certificate.ts'

export type StorageSync = 'always' | 'batch' | 'never'

/** Settings of Grapevine that a scenario compares. Other brokers ignore them. */
export interface VariantSettings {
  /** `storage.sync` */
  storageSync?: StorageSync
  /** `mqtt.tls.engine` */
  tlsEngine?: 'native' | 'node'
  /** `node.workers` */
  workers?: number
}

export interface StartOptions extends VariantSettings {
  /** The core to pin the broker to; null leaves it unpinned. */
  core: number | null
  /** A temporary directory for the broker's files. The caller removes it after `stop`. */
  directory: string
  /** Aborting the signal stops the broker. */
  signal: AbortSignal
  /** Whether to tune the broker's settings for throughput or for latency. Only Mosquitto uses it. */
  tuneFor: 'throughput' | 'latency'
  /** If set, a broker whose `hasTls` is true also opens a TLS listener with this certificate. */
  certificate?: Certificate | undefined
  /** If true, a broker whose `hasWebSocket` is true also opens a WebSocket listener, which uses TLS if `certificate` is set. */
  isWebSocket?: boolean
}

export interface RunningBroker {
  readonly pid: number
  /** The broker's MQTT port on 127.0.0.1; for etcd, its client port. */
  readonly port: number
  /** The TLS listener's port; usable only if the broker was started with a certificate. */
  readonly tlsPort?: number
  /** The WebSocket listener's port; usable only if the broker was started with `isWebSocket`. */
  readonly webSocketPort?: number
  /** Requests a garbage collection so that memory can be compared. Does nothing except for Node.js brokers. */
  collectGarbage(): void
  /** Returns the exit status, if the broker has exited, and the tail of its output. Empty if there is neither. */
  exitOutput(): string
  /** Sends SIGTERM, and SIGKILL after `graceMs` (default: five seconds). */
  stop(graceMs?: number): Promise<void>
}

/** A broker that the bench can run. */
export interface BrokerPeer {
  readonly name: string
  /** Returns the installed version or, if the broker is missing, installation advice. */
  check(): { version: string } | { missing: string }
  /** One line with the settings that affect the results. */
  readonly settings: string
  /** True if `start` supports `certificate`. */
  readonly hasTls?: true
  /** True if `start` supports `isWebSocket`. */
  readonly hasWebSocket?: true
  /** Starts a fresh broker and resolves once it accepts clients. Throws `BrokerStartError`. */
  start(options: StartOptions): Promise<RunningBroker>
}

/** A broker failed to start. The message includes the tail of its output. */
export class BrokerStartError extends Error {
  override readonly name = 'BrokerStartError'
}

/**
 * Accepts client connections in the primary process of a node with workers. Reads until it can choose a worker, then
 * hands over the socket with the bytes read. It validates nothing: invalid or silent connections also go to a worker if they stay open.
 */
import { once } from 'node:events'
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { limits } from '../../core/limits.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { ListenerComponents } from '../listeners/listener.ts'
import { withDescriptorReserve } from '../listeners/open-files.ts'
import { remoteOf } from '../listeners/remote-address.ts'
import { stopReading, socketInternals } from '../system/socket-internals.ts'
import type { Affinity, AffinityReader } from './affinity.ts'

/** An accepted connection that is ready for handover. It is still read while it waits, so call `stopReading` before sending it. */
export interface AcceptedConnection {
  readonly socket: Socket
  /** The `listenerKey` of the listener that accepted the connection. */
  readonly listener: string
  affinity: Affinity
  read: Buffer
  /** Called if further input sets `affinity.hasPublished`. */
  onPublished?: () => void
}

export type AcceptorPorts = Pick<ListenerComponents, 'clock' | 'ended'>

export interface AcceptorOptions {
  readonly host: string
  /** 0 selects a free port. */
  readonly port: number
  readonly listener: string
  readonly readAffinity: AffinityReader
}

/** Once a connection has sent more than this many bytes without revealing its affinity, it is handed to any worker. */
const READ_BYTES_MAX = 64 * 1024
/** A connection whose affinity is unknown after this long is handed to any worker, which applies its own timeouts. */
const READ_TIMEOUT_MS = 2000

export class Acceptor {
  readonly #server: Server
  readonly #options: AcceptorOptions
  readonly #clock: Clock
  readonly #onArrival: (arrival: AcceptedConnection) => void

  /** Starts listening. Rejects with the system error if the port cannot be bound. */
  static async open(
    options: AcceptorOptions,
    ports: AcceptorPorts,
    onArrival: (arrival: AcceptedConnection) => void,
  ): Promise<Acceptor> {
    const acceptor = new Acceptor(options, ports, onArrival)
    const { host, port } = options
    await once(acceptor.#server.listen({ host, port, backlog: limits.listenBacklog }), 'listening')
    acceptor.#server.on('error', () => undefined)
    return acceptor
  }

  private constructor(
    options: AcceptorOptions,
    ports: AcceptorPorts,
    onArrival: (arrival: AcceptedConnection) => void,
  ) {
    this.#options = options
    this.#clock = ports.clock
    this.#onArrival = onArrival
    // A client may half-close after its last packet, which must still be processed.
    this.#server = createServer(
      { noDelay: true, allowHalfOpen: true, pauseOnConnect: !socketInternals.areAvailable },
      withDescriptorReserve(ports, socket => this.#read(socket)),
    )
  }

  get address(): AddressInfo {
    return this.#server.address() as AddressInfo
  }

  /** Frees the port immediately. Accepted connections stay open. */
  close(): void {
    this.#server.close()
  }

  #read(socket: Socket): void {
    let read: Buffer = Buffer.alloc(0)
    socket.on('error', () => undefined) // a close event follows
    // No public interface stops a socket from reading once it has started, so the fallback hands it over unread.
    if (!socketInternals.areAvailable)
      return this.#onArrival({ socket, listener: this.#options.listener, affinity: {}, read })
    const handOver = (affinity: Affinity = {}): void => {
      timeout.cancel()
      socket.removeAllListeners('data').removeAllListeners('end').removeAllListeners('close')
      const arrival = { socket, listener: this.#options.listener, affinity, read }
      this.#readWhileQueued(arrival)
      this.#onArrival(arrival)
    }
    const timeout = this.#clock.schedule(READ_TIMEOUT_MS, () => handOver())
    socket.on('data', (chunk: Buffer) => {
      read = read.length === 0 ? chunk : Buffer.concat([read, chunk])
      const affinity = this.#options.readAffinity(read, () => remoteOf(socket))
      if (affinity !== undefined || read.length > READ_BYTES_MAX) handOver(affinity)
    })
    socket.on('end', () => socket.destroy())
    socket.on('close', () => timeout.cancel())
  }

  /** Reveals a client that leaves or publishes. Reading stops at a PUBLISH, which a connection reset would otherwise discard. */
  #readWhileQueued(arrival: AcceptedConnection): void {
    const { socket } = arrival
    const hasReadEnough = (): boolean =>
      arrival.affinity.hasPublished === true || arrival.read.length > limits.ordinaryConnectBytesMax
    if (hasReadEnough()) return stopReading(socket)
    socket.on('data', (chunk: Buffer) => {
      arrival.read = Buffer.concat([arrival.read, chunk])
      if (this.#options.readAffinity(arrival.read, () => remoteOf(socket))?.hasPublished === true) {
        arrival.affinity = { ...arrival.affinity, hasPublished: true }
        arrival.onPublished?.()
      }
      if (hasReadEnough()) stopReading(socket)
    })
  }
}

/**
 * Accepts client connections in the primary process of a node with workers. Reads until it can choose a worker, then
 * hands over the socket with the bytes read. It validates nothing: invalid or silent connections also go to a worker if they stay open.
 */
import { once } from 'node:events'
import { createServer, type Server, type Socket } from 'node:net'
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
  readonly onArrival: (arrival: AcceptedConnection) => void
}

/** Once a connection has sent more than this many bytes without revealing its affinity, it is handed to any worker. */
const READ_BYTES_MAX = 64 * 1024
/** A connection whose affinity is unknown after this long is handed to any worker, which applies its own timeouts. */
const READ_TIMEOUT_MS = 2000

/** Starts listening. Rejects with the system error if the port cannot be bound. Closing the server leaves accepted connections open. */
export async function openAcceptor(options: AcceptorOptions, ports: AcceptorPorts): Promise<Server> {
  // A client may half-close after its last packet, which must still be processed.
  const server = createServer(
    { noDelay: true, allowHalfOpen: true, pauseOnConnect: !socketInternals.areAvailable },
    withDescriptorReserve(ports, socket => readUntilAffinity(socket, options, ports.clock)),
  )
  const { host, port } = options
  await once(server.listen({ host, port, backlog: limits.listenBacklog }), 'listening')
  return server.on('error', () => undefined)
}

function readUntilAffinity(socket: Socket, options: AcceptorOptions, clock: Clock): void {
  const { listener, readAffinity, onArrival } = options
  let read: Buffer = Buffer.alloc(0)
  socket.on('error', () => undefined) // a close event follows
  // No public interface stops a socket from reading once it has started, so the fallback hands it over unread.
  if (!socketInternals.areAvailable) return onArrival({ socket, listener, affinity: {}, read })
  const handOver = (affinity: Affinity = {}): void => {
    timeout.cancel()
    socket.removeAllListeners('data').removeAllListeners('end').removeAllListeners('close')
    const arrival = { socket, listener, affinity, read }
    readWhileQueued(arrival, readAffinity)
    onArrival(arrival)
  }
  const timeout = clock.schedule(READ_TIMEOUT_MS, () => handOver())
  socket.on('data', (chunk: Buffer) => {
    read = read.length === 0 ? chunk : Buffer.concat([read, chunk])
    const affinity = readAffinity(read, () => remoteOf(socket))
    if (affinity !== undefined || read.length > READ_BYTES_MAX) handOver(affinity)
  })
  socket.on('end', () => socket.destroy())
  socket.on('close', () => timeout.cancel())
}

/** Reveals a client that leaves or publishes. Reading stops at a PUBLISH, which a connection reset would otherwise discard. */
function readWhileQueued(arrival: AcceptedConnection, readAffinity: AffinityReader): void {
  const { socket } = arrival
  const hasReadEnough = (): boolean =>
    arrival.affinity.hasPublished === true || arrival.read.length > limits.ordinaryConnectBytesMax
  if (hasReadEnough()) return stopReading(socket)
  socket.on('data', (chunk: Buffer) => {
    arrival.read = Buffer.concat([arrival.read, chunk])
    if (readAffinity(arrival.read, () => remoteOf(socket))?.hasPublished === true) {
      arrival.affinity = { ...arrival.affinity, hasPublished: true }
      arrival.onPublished?.()
    }
    if (hasReadEnough()) stopReading(socket)
  })
}

import type { Socket } from 'node:net'
import type { ListenerOptions } from './listener.ts'
import type { WorkerTickets } from './ticket-keys.ts'

/** Connections that the primary process accepted and hands over to this worker. */
export interface HandedSockets extends WorkerTickets {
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

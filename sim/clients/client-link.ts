/** The connection of a `SimClient`, as the parts that send and receive its messages see it. */
import type { Packet } from 'mqtt-packet'
import type { ClientSocket } from '../world/client-socket.ts'
import type { ConnectionRecord } from './history.ts'

/** The state of one connection, which may no longer be the client's current one. */
export interface ConnectionState {
  readonly record: ConnectionRecord
  readonly socket: ClientSocket
  lastReceivedMs: number
  readonly inFlight: Map<number, string>
  /** When the latest PUBACK chosen by `ClientProfile.answer` is due; Infinity means never. */
  answeredMs: number
}

export interface ClientLink {
  isCurrent(line: ConnectionState): boolean
  nextPacketId(): number
  /** `onRead` is called when the broker reads the packet. */
  send(line: ConnectionState, packet: Packet, onRead?: () => void): void
}

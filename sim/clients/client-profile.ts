import type { NodeId } from '../../core/ids.ts'
import type { QoS } from '../../core/qos.ts'
import type { VirtualClock } from '../ports/virtual-clock.ts'
import type { ClientSocket, SocketListener } from '../world/client-socket.ts'
import type { Trace } from '../world/trace.ts'
import type { History } from './history.ts'

export interface ClientProfile {
  readonly clientId: string
  /** Absent for an anonymous client. */
  readonly username?: string | undefined
  readonly version: 4 | 5
  readonly cleanStart: boolean
  /** Session Expiry Interval; 0 ends the session with the connection. */
  readonly expirySeconds: number
  readonly willDelaySeconds: number | undefined
  readonly isWillRetained?: boolean
  /** The will's payload is padded with spaces to this length. */
  readonly willBytes?: number
  /** MQTT 5's Maximum Packet Size. */
  readonly maximumPacketSize?: number
  /** The topic of a retained will ("offline"), and of a retained message ("online") that follows each CONNACK. */
  readonly statusTopic?: string
  /** A subscription that the client expects from `sessions.autoSubscribe`, and never requests. */
  readonly autoSubscription?: DesiredSubscription
  /** The node this client connects to, unless `SimClient.connect` names another; undefined means any node. */
  readonly home?: NodeId | undefined
  /**
   * Chooses the response to a QoS 1 message; responses are sent in order. Returning undefined stops all further
   * responses on that connection. If omitted, the client acknowledges immediately.
   */
  readonly answer?: (payload: string) => ConsumerResponse | undefined
}

export interface ConsumerResponse {
  /** The PUBACK reason code. */
  readonly reasonCode: number
  readonly delayMs: number
}

/** The parts of the world that a simulated client uses. */
export interface ClientWorld {
  readonly clock: VirtualClock
  readonly trace: Trace
  readonly history: History
  /** The nodes that clients may connect to. */
  readonly nodeIds: readonly NodeId[]
  dial(nodeId: NodeId, listener: SocketListener): ClientSocket | undefined
}

export interface DesiredSubscription {
  readonly filter: string
  readonly group?: string
  readonly qos: QoS
  readonly barrier: 'local' | 'settled' | 'all'
}

/** Returns the topic filter as sent in SUBSCRIBE, including any `$share` prefix. */
export function fullFilter({ filter, group }: DesiredSubscription): string {
  return group === undefined ? filter : `$share/${group}/${filter}`
}

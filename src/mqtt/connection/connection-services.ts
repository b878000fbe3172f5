import type { ClientId } from '../../../core/ids.ts'
import type { MemoryHolder } from '../../../core/ports/memory.ts'
import type { InboundLinks } from '../bridges/inbound-links.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { PresenceEvents } from '../presence-events.ts'
import type { QueuePort } from '../queue-port.ts'
import type { RetainedMessages } from '../retained/retained-messages.ts'
import type { Session } from '../session/session.ts'
import type { ConnectLimits } from './connect-limits.ts'
import type { ConnectRequest } from './connect-request.ts'
import type { FailedPublishes } from './failed-publishes.ts'
import type { RefusedRequests } from './refused-requests.ts'
import type { PublishIngress } from '../publish-ingress.ts'
import type { OwnPublications } from '../own-publications.ts'

/** The shared MQTT services, plus further ones that connections and packet handlers use. */
export interface ConnectionServices extends MqttServices {
  readonly sessions: SessionsForConnections
  readonly ingress: PublishIngress
  readonly publications: OwnPublications
  readonly connectLimits: ConnectLimits
  /** Closed connections whose stream is still sending their output. */
  readonly lingering: Set<MemoryHolder>
  readonly retained: RetainedMessages
  readonly refused: RefusedRequests
  readonly failedPublishes: FailedPublishes
  /** Absent if the MQTT layer is assembled without support for durable queues. */
  readonly queues?: QueuePort | undefined
  readonly links?: Pick<InboundLinks, 'accept' | 'isLinkUser'> | undefined
  /** Absent unless `options.presenceEvents` is set. */
  readonly presence?: Pick<PresenceEvents, 'connected' | 'closed' | 'hasCrashReport'> | undefined
}

export interface SessionsForConnections {
  /** False until the node has joined, synchronized with its peers and found its configured queues. CONNECTs wait until then. */
  readonly takesConnects: boolean
  /** True while the node drains, and so refuses network clients. */
  readonly isDraining: boolean
  /** True if the drain refuses in-process clients too. */
  readonly drainsInProcess: boolean
  /** The latest `DetachedInput` of each client that has one. */
  readonly detachedInputs: Map<ClientId, { whenDone(done: () => void): void }>
  readonly establisher: {
    /** Finds, claims and attaches the session for a CONNECT, and sends CONNACK, possibly asynchronously. */
    connect(request: ConnectRequest): void
  }
  changeExpiry(session: Session, seconds: number): void
}

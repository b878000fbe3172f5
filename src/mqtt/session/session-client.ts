import type { LocalMatch } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import type { ReadGate } from '../connection/read-gate.ts'
import type { QueuedMessage } from './delivery-queue.ts'
import type { QueuedWrites } from './queued-writes.ts'
import type { WaitingQos0 } from './waiting-qos0.ts'
import type { LiveTopics } from '../retained/live-topics.ts'

/** What became of a delivery at QoS 0. */
export type Qos0Outcome = 'sent' | 'too-slow' | 'too-large' | 'denied'

export type IdentifiedCopy = Pick<LocalMatch, 'subscriptionIdentifiers'>

/** The connection behind a `SessionClient`. A durable queue's dispatcher has only a `remote`. */
export interface AttachedConnection {
  /** The client's `address:port`, for display. */
  readonly remote: string
  /** The authenticated user, if any. */
  readonly username?: string | undefined
  /** The unverified user name from CONNECT, for display. */
  readonly claimedUsername?: string | undefined
  /** When the CONNECT arrived, by `Clock.now`. */
  readonly connectAtMs?: number
  /** True if the client has recently exceeded its publish rate limit. */
  readonly isLimited?: boolean
  /** How long the client has had deliveries without acknowledging any, rounded up to a second. */
  readonly unresponsiveMs?: number
  /** A takeover is retried, for a limited time, while a PUBLISH waits at this gate (PROTOCOL 1.13). */
  readonly publishGate?: { delaysTakeover(): boolean } | undefined
  readonly authorization?: { readonly readGate: ReadGate | undefined } | undefined
  /** Called when the session begins to hold its publishers, which then depend on the client's acknowledgements. */
  onBackpressureChanged?(): void
  /** Closes the connection from the broker's side, with a DISCONNECT if the protocol version has one. */
  disconnect?(reasonCode: number, detail: string): void
  /** Closes the connection without a will, because the will has already been published. */
  closeWithoutWill?(detail: string): void
}

/** The client's end of a session, while it is connected. */
export interface SessionClient {
  readonly connection: AttachedConnection
  readonly topicAliasMax?: number
  /** Maximum number of QoS ≥ 1 messages in flight. For a connection, see `InflightWindows`. */
  readonly inflightMax: number
  /** Bytes of output that have not reached the operating system. */
  readonly unreadBytes?: number
  /** See `LocalDelivery.isStalled`. Only `SharedMemberMonitor` sets it. */
  isStalled?: boolean
  /** The part of `inflightMax` that has no limit in bytes. Default: all of it. */
  readonly standardWindow?: number
  /** True for the dispatcher of a durable queue that has a consumer. */
  readonly hasConsumers?: boolean
  /**
   * True if even QoS 1 messages are sent only after their journal commit. A durable queue needs this to keep its order and its
   * positions across a crash.
   */
  readonly requiresCommit: boolean
  /** Retained messages that wait to be sent. They must be told of every live message, so that none follows a newer one. */
  readonly pendingRetained?:
    | {
        readonly isHolding: boolean
        holds(publication: Publication, match: LocalMatch): boolean
        beforeLive(publication: Publication): void
        afterLive(publication: Publication, heldAt?: number): void
        pump(): void
        close(): void
        unsubscribed(filter: string): void
      }
    | undefined
  /** Records topics only if the client's first message is a stored retained one, so that other clients do not pay for it. */
  liveTopics?: LiveTopics | undefined
  /** QoS 0 messages that wait for queued messages. Undefined while there are none. */
  waitingQos0?: WaitingQos0 | undefined
  /** Built when a retained write meets a backlog. */
  queuedWrites?: QueuedWrites | undefined
  /** The size of the last stored retained message, until the output has drained. It is no sign of a slow client. */
  replayedBytes?: number
  /** The position of the last stored retained message at QoS 2, which is sent only after its commit. */
  replayedQos2At?: number | undefined
  /** Whether QoS ≥ 1 may be sent now. For a connection, that requires that the output is not congested and the node not suspended. */
  canSendAcknowledged(): boolean
  sendUnacknowledged(publication: Publication, retain: boolean, options: IdentifiedCopy): Qos0Outcome
  /** Returns false if the message exceeds the client's maximum packet size [MQTT-3.1.2-24]. */
  sendAcknowledged(message: QueuedMessage, publication: Publication): boolean
  /** Sends PUBREL. For a journaled session it first waits until all changes so far are committed. */
  sendRelease(packetId: number): void
  /** Calls `Session.pump` after the journal's next commit. */
  awaitStore(): void
  /** Closes the connection with 0x8E Session taken over, because another connection or node has taken over the session [MQTT-3.1.4-3]. */
  takeOver(detail: string): void
}

/** The messages from durable queues that a client holds. They use the session's packet identifiers, but are not in its queue. */
export interface QueueDeliveries {
  /** Handles a PUBACK, whose Reason String is `error`. Returns false if the packet identifier does not belong to a queue message. */
  answered(packetId: number, reasonCode: number, error?: string): boolean
  /** Sends queue messages that wait for the in-flight window. Called after each acknowledgement, and after a suspension. */
  sendWaiting(): void
  /** Frees the packet identifiers of the queue messages. The session does not retransmit those messages on the next connection. */
  connectionEnded(): void
  /** The messages that await PUBACK, with their packet identifiers. */
  inflightMessages(): Iterable<readonly [packetId: number, message: { readonly publication: Publication }]>
}

/**
 * The ordered record of what clients sent and received in a run, as input for the checkers. Times are virtual ms.
 * `writtenMs` is when a broker passed the bytes to its kernel; `atMs` is when the client sent or received the packet.
 */
import type { NodeId } from '../../core/ids.ts'
import type { QoS } from '../../core/qos.ts'

export interface ConnectionRecord {
  readonly number: number
  readonly clientId: string
  readonly nodeId: NodeId
  readonly connectSentMs: number
  readonly cleanStart: boolean
  readonly expirySeconds: number
  readonly receiveMax: number
  readonly will: WillRecord | undefined
  /** When the broker read the CONNECT; absent if it never did. */
  connectReadMs?: number
  connackWrittenMs: number | undefined
  connackMs: number | undefined
  /** When the broker wrote the last packet that the client received; the broker still held the connection then. */
  lastWrittenMs: number | undefined
  /** The CONNACK reason code; 0 means accepted. */
  reasonCode: number | undefined
  sessionPresent: boolean
  disconnectSentMs: number | undefined
  /** When the broker read the DISCONNECT; undefined if it never did. */
  disconnectReadMs: number | undefined
  endsSession: boolean
  /** The reason code of a DISCONNECT sent by the broker. */
  disconnectReason: number | undefined
  /** When the client dropped or abandoned the connection without DISCONNECT. */
  abandonedMs: number | undefined
  /** True if the client abandoned the socket without closing it, so the broker may not notice before the keep-alive timeout. */
  isLeftOpen: boolean
  closedMs: number | undefined
}

export interface WillRecord {
  readonly topic: string
  readonly payload: string
  readonly delaySeconds: number
}

export interface PublishRecord {
  readonly publisher: string
  readonly sequence: number
  readonly topic: string
  readonly qos: QoS
  readonly retain: boolean
  readonly isEmpty: boolean
  /** True if the payload is padded to `LARGE_BYTES`. */
  readonly isLarge: boolean
  /** True if it is padded to `IMAGE_BYTES` instead. */
  readonly isImage?: boolean | undefined
  readonly expirySeconds: number | undefined
  /** Every transmission of the PUBLISH, starting with the original. */
  readonly sends: {
    readonly connection: ConnectionRecord
    readonly atMs: number
    /** When the broker read the packet; absent if it never did. */
    readMs?: number
  }[]
  /** When the publisher received a successful PUBACK, or a PUBCOMP with any reason code. */
  acknowledgedMs: number | undefined
  acknowledgedOn: ConnectionRecord | undefined
  /** True if the only transmission got a PUBACK or PUBREC with an error code. */
  isRefused?: boolean
  /** When any transmission got a PUBACK or PUBREC with an error code. */
  refusedMs?: number
}

export interface SubscriptionRecord {
  readonly clientId: string
  readonly filter: string
  readonly group: string | undefined
  readonly qos: QoS
  readonly barrier: 'local' | 'settled' | 'all'
  /** True if the session outlives its connections. */
  readonly isDurable: boolean
  readonly connection: ConnectionRecord
  readonly subackMs: number
  unsubscribeSentMs: number | undefined
  unsubackMs: number | undefined
  /** When the client learned from Session Present 0 that the subscription's session had ended. */
  endedMs: number | undefined
}

/** A SUBSCRIBE that was sent. It may take effect before its SUBACK, or even if no SUBACK arrives. */
export interface SubscribeAttempt {
  readonly clientId: string
  readonly filter: string
  readonly atMs: number
  /** When the client received a SUBACK that rejected the subscription. */
  refusedMs: number | undefined
}

export interface DeliveryRecord {
  readonly clientId: string
  readonly connection: ConnectionRecord
  readonly payload: string
  readonly topic: string
  readonly qos: QoS
  readonly packetId: number | undefined
  readonly isDuplicateFlagged: boolean
  readonly isRetained: boolean
  readonly atMs: number
  readonly writtenMs: number
  /** True if this is not a new delivery: its QoS 2 packet id awaits PUBREL, or it arrived on a connection the client had left. */
  readonly isRetransmission: boolean
  /** The delivery attempt number of a durable queue message. */
  readonly attempt?: number
}

export interface AcknowledgementRecord {
  readonly connection: ConnectionRecord
  readonly kind: 'puback' | 'pubrec' | 'pubrel' | 'pubcomp' | 'suback' | 'unsuback'
  readonly packetId: number
  readonly writtenMs: number
}

/** A PUBACK sent by a queue consumer. */
export interface ConsumerAckRecord {
  readonly connection: ConnectionRecord
  readonly payload: string
  readonly reasonCode: number
  readonly atMs: number
}

/** A protocol violation detected by a client. */
export interface ProtocolViolation {
  readonly connection: ConnectionRecord
  readonly atMs: number
  readonly rule: 'receive-maximum' | 'packet-id-reused' | 'malformed'
  readonly detail: string
}

export class History {
  readonly connections: ConnectionRecord[] = []
  readonly publishes: PublishRecord[] = []
  readonly subscriptions: SubscriptionRecord[] = []
  readonly attempts: SubscribeAttempt[] = []
  readonly deliveries: DeliveryRecord[] = []
  readonly acknowledgements: AcknowledgementRecord[] = []
  readonly answers: ConsumerAckRecord[] = []
  readonly breaches: ProtocolViolation[] = []
}

/** Returns `publisher-sequence`, which identifies one published message. */
export function payloadOf(publisher: string, sequence: number): string {
  return `${publisher}-${sequence}`
}

/** Payload size of a large message: above `retained.inlineBytesMax`, so that a retained one is stored only on its holders. */
const LARGE_BYTES = 3000
/** Payload size of a firmware image: above `limits.mediumPayloadBytesMax`, so that even its first receiver shares it. */
const IMAGE_BYTES = 66_000

export function payloadBytesOf({ publisher, sequence, isLarge, isImage }: PublishRecord): number {
  if (!isLarge) return payloadOf(publisher, sequence).length
  return isImage === true ? IMAGE_BYTES : LARGE_BYTES
}

/** Pads a payload to the size of a large message. */
export function padded(payload: string, isImage = false): string {
  return payload.padEnd(isImage ? IMAGE_BYTES : LARGE_BYTES, '.')
}

/** Removes the padding of a large message. A truncated or unpadded payload is returned unchanged. */
export function unpadded(payload: string): string {
  return payload.length === LARGE_BYTES || payload.length === IMAGE_BYTES
    ? payload.replace(/\.+$/, '')
    : payload
}

/** The accepting end of one link connection: restores each message's QoS and retained timestamp, and reports this cluster's interest. */
import { STAMP_AHEAD_MS_MAX, wallMsOf } from '../../../core/hybrid-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { Publication } from '../../../core/publication.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import { brokerMessage } from '../own-publications.ts'
import { reason } from '../reason-codes.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import { INTEREST_TOPIC, splitHeader } from './link-protocol.ts'
import type { Refusal } from '../publish-refusals.ts'
import type { Responder } from '../connection/connection-roles.ts'
import type { MqttServices } from '../mqtt-services.ts'
import { LookupQueue, type QueueingConnection } from './lookup-queue.ts'

export interface LinkConnection extends QueueingConnection, Responder {
  link: LinkReceiver | undefined
  readonly pendingBytes: number
  readonly services: QueueingConnection['services'] & Pick<MqttServices, 'decoder' | 'encoder'>
}

/** A retained timestamp further ahead of the local clock than this disconnects the sender, once its earlier messages are acknowledged. */
const CLOCK_WAIT_MS_MAX = 5000
const CLOCK_RETRY_MS = 100

export class LinkReceiver {
  readonly #connection: LinkConnection
  readonly remoteCluster: string
  /** The value of the link property in CONNACK. */
  readonly greeting: string
  /** Replaces `mqtt.packetBytesMax`, because the remote cluster has already accepted the messages. */
  readonly packetBytesMax = limits.importedPacketBytesMax
  readonly #queue: LookupQueue
  #sentInterest: string | undefined

  constructor(connection: LinkConnection, remoteCluster: string, greeting: string) {
    this.#connection = connection
    this.remoteCluster = remoteCluster
    this.greeting = greeting
    this.#queue = new LookupQueue(connection, (message, slot) => this.#publishNow(message, slot))
  }

  /** Defers the decoded PUBLISH while its retained timestamp is `STAMP_AHEAD_MS_MAX` or more ahead. See `CLOCK_WAIT_MS_MAX` for faults. */
  hold(): 'retry' | PacketFault | undefined {
    if (this.#queue.isFull) return 'retry'
    const connection = this.#connection
    const { decoder, clock } = connection.services
    const stamp = decoder.retain ? splitHeader(decoder.properties)?.stamp : undefined
    const aheadMs = stamp === undefined ? 0 : Math.ceil(wallMsOf(stamp.time) - clock.wallNow())
    if (aheadMs < STAMP_AHEAD_MS_MAX) return undefined
    if (aheadMs > CLOCK_WAIT_MS_MAX && connection.unacknowledgedCount === 0) {
      const detail = `a retained message is ${aheadMs} ms ahead of the receiving node; synchronize the clocks of both clusters`
      return { reasonCode: reason.serverBusy, detail }
    }
    clock.schedule(CLOCK_RETRY_MS, () => connection.continueReading())
    return 'retry'
  }

  /** Publishes a message with the QoS and the retained timestamp from its link header, if it has one. */
  publish(received: Publication, slot: AcknowledgementSlot): Refusal | undefined {
    return this.#queue.add(received, slot)
  }

  #publishNow(received: Publication, slot: AcknowledgementSlot): Refusal | undefined {
    const connection = this.#connection
    const { ingress } = connection.services
    const header = splitHeader(received.properties)
    if (header === undefined) return ingress.publish(connection, received, slot)
    const { qos, properties, stamp, isResync } = header
    if (received.retain && stamp !== undefined)
      return ingress.publishStamped(connection, { ...received, qos, properties }, stamp, isResync, slot)
    if (isResync) return undefined
    return ingress.publish(connection, { ...received, qos, properties, retain: false }, slot)
  }

  /** Sends the interest summary, unless this connection already sent the same one or still has unsent output. */
  sendInterest(encoded: string): void {
    const connection = this.#connection
    if (connection.state !== 'connected' || encoded === this.#sentInterest || connection.pendingBytes > 0)
      return
    this.#sentInterest = encoded
    const message = brokerMessage(INTEREST_TOPIC, encoded, 0, false)
    connection.send(connection.services.encoder.encode(message, 5, 0, false, 0).bytes)
  }
}

/** The accepting end of one link connection: restores each message's QoS and retained timestamp, and reports this cluster's interest. */
import { STAMP_AHEAD_MS_MAX, wallMsOf } from '../../../core/hybrid-clock.ts'
import type { Publication } from '../../../core/publication.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import type { ClientConnection } from '../connection/client-connection.ts'
import { brokerMessage } from '../own-publications.ts'
import { reason } from '../reason-codes.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import { INTEREST_TOPIC, splitHeader } from './link-protocol.ts'

/** A retained timestamp further ahead of the local clock than this disconnects the sender, once its earlier messages are acknowledged. */
const CLOCK_WAIT_MS_MAX = 5000
const CLOCK_RETRY_MS = 100

export class LinkReceiver {
  readonly #connection: ClientConnection
  readonly remoteCluster: string
  /** The value of the link property in CONNACK. */
  readonly greeting: string
  #sentInterest: string | undefined

  constructor(connection: ClientConnection, remoteCluster: string, greeting: string) {
    this.#connection = connection
    this.remoteCluster = remoteCluster
    this.greeting = greeting
  }

  /** Defers the decoded PUBLISH while its retained timestamp is `STAMP_AHEAD_MS_MAX` or more ahead. See `CLOCK_WAIT_MS_MAX` for faults. */
  hold(): 'retry' | PacketFault | undefined {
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

  /** Routes a message that has a link header. Returns false if it has none. */
  route(received: Publication, slot: AcknowledgementSlot): boolean {
    const header = splitHeader(received.properties)
    if (header === undefined) return false
    const { retained, router, journal } = this.#connection.services
    const { qos, properties, isResync } = header
    const plain = { ...received, qos, properties, retain: false }
    const entry =
      received.retain && header.stamp !== undefined
        ? { ...plain, retain: true, stamp: header.stamp }
        : undefined
    const hasRoom =
      entry !== undefined && retained.hasRoomFor(entry.topic, entry.payload.length, properties?.length)
    if (entry !== undefined && !hasRoom) retained.limits.report(entry.topic)
    const isNewer = hasRoom && retained.apply(entry)
    if (entry !== undefined) slot.requireCommitted(journal.appended)
    if (isResync && !isNewer) return true
    // Outside a resync, a superseded message still reaches the subscribers, but not as the topic's retained value.
    const current = retained.entryOf(plain.topic)?.stamp
    const isCurrent =
      entry !== undefined && current?.time === entry.stamp.time && current.origin === entry.stamp.origin
    router.publish(isCurrent ? entry : plain, qos === 0 ? undefined : slot)
    return true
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

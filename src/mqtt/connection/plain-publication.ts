import type { PacketPublication } from '../../../core/ports/plain-packet-reader.ts'
import type { PlainPacket } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'

/**
 * A QoS 0 publication that stays in the packet it arrived in, from a client or another node. The payload is sliced only
 * on demand; delivery to subscribers of the same protocol version can reuse the packet as it is.
 */
export class PlainPublication implements PacketPublication, PlainPacket {
  readonly qos: QoS = 0
  readonly retain = false
  readonly properties = undefined
  readonly expiresAtMs = undefined
  readonly topic: string
  readonly publisher: string
  readonly bytes: Uint8Array
  readonly start: number
  readonly end: number
  readonly isVersion5: boolean
  readonly payloadStart: number
  #payload: Uint8Array | undefined

  constructor(
    topic: string,
    publisher: string,
    bytes: Uint8Array,
    start: number,
    payloadStart: number,
    end: number,
    isVersion5: boolean,
  ) {
    this.topic = topic
    this.publisher = publisher
    this.bytes = bytes
    this.start = start
    this.payloadStart = payloadStart
    this.end = end
    this.isVersion5 = isVersion5
  }

  get packet(): PlainPacket {
    return this
  }

  get payload(): Uint8Array {
    return (this.#payload ??= this.bytes.subarray(this.payloadStart, this.end))
  }
}

/**
 * Input of a paused client that has been read from the stream but not processed yet (read-ahead.ts).
 *
 * Reading ahead lets the connection answer a PINGREQ that is queued behind paused PUBLISH packets; otherwise the client's keep-alive
 * would expire. It also finds the client's acknowledgements and SUBSCRIBE packets. Only fixed headers, packet identifiers and reason codes
 * are parsed here; each packet is validated when its turn comes.
 */
import { limits } from '../../../core/limits.ts'
import type { EarlyRoutes } from '../subscribing/early-routes.ts'
import { packetType } from '../wire/packet-types.ts'
import { acknowledgesDelivery, EarlyAcknowledgements } from './early-acknowledgements.ts'

const PINGREQ = packetType.pingreq << 4
const DISCONNECT = packetType.disconnect << 4
/** Approximate heap cost of one chunk, so that a flood of tiny chunks also fills the backlog. */
const CHUNK_OVERHEAD_BYTES = 256
/** The packet identifier and the reason code. */
const ACKNOWLEDGEMENT_HEAD_BYTES = 3

export interface BacklogTotal {
  bytes: number
}

export class InputBacklog {
  /** True if the scanned input contains a DISCONNECT that discards the will. */
  hasNormalDisconnect = false
  /** True once the connection is closing, and publishes the backlog without further delay; see `flushActionFor`. */
  isFlushing = false
  /** True during a long pause, in which a PINGREQ must be found even behind a burst. */
  isExtended = false
  readonly acknowledgements = new EarlyAcknowledgements()
  readonly routes: EarlyRoutes | undefined
  readonly #total: BacklogTotal
  readonly #onPing: () => void
  /** The oldest chunks, in reverse order, and then the newer ones. `Array.shift` takes linear time on a long array. */
  #older: Uint8Array[] = []
  #newer: Uint8Array[] = []
  #bytes = 0
  #answeredPings = 0
  /** The part of a packet that the next scanned byte belongs to. Scanning is `done` after DISCONNECT or a malformed length. */
  #part: 'type' | 'length' | 'body' | 'done' = 'type'
  #firstByte = 0
  #lengthBytes = 0
  #remaining = 0
  /** The first bytes of an acknowledgement's body, as a big-endian integer padded with zeros, and how many have been scanned. */
  #head = 0
  #headBytes = 0
  /** The scanned parts of a SUBSCRIBE's body. */
  #subscribeParts: Uint8Array[] = []

  /** `onPing` is called for each PINGREQ found and must answer it. */
  constructor(total: BacklogTotal, onPing: () => void, routes?: EarlyRoutes) {
    this.routes = routes
    this.#total = total
    this.#onPing = onPing
  }

  get byteCount(): number {
    return this.#bytes
  }

  get isEmpty(): boolean {
    return this.#bytes === 0
  }

  get isFull(): boolean {
    if (this.isExtended && this.#total.bytes < limits.readAheadBytesTotalMax / 2)
      return this.#bytes >= limits.readAheadLongPauseBytesMax
    const isScarce = this.#total.bytes >= limits.readAheadBytesTotalMax
    return this.#bytes >= (isScarce ? limits.readAheadBytesMin : limits.readAheadBytesMax)
  }

  /** Like `isFull`, with the larger limits for a client whose acknowledgements are needed to resolve a deadlock. */
  get isExhausted(): boolean {
    if (this.#total.bytes >= limits.readAheadHeldBytesTotalMax) return this.isFull
    return this.#bytes >= limits.readAheadHeldBytesMax
  }

  push(chunk: Uint8Array): void {
    this.#newer.push(chunk)
    this.#account(chunk.length + CHUNK_OVERHEAD_BYTES)
    this.scan(chunk)
  }

  shift(): Uint8Array | undefined {
    this.isExtended = false
    if (this.#older.length === 0) [this.#older, this.#newer] = [this.#newer.reverse(), this.#older]
    const chunk = this.#older.pop()
    if (chunk !== undefined) this.#account(-chunk.length - CHUNK_OVERHEAD_BYTES)
    return chunk
  }

  clear(): void {
    this.#part = 'done'
    this.routes?.clear()
    this.#older = []
    this.#newer = []
    this.#account(-this.#bytes)
  }

  /** Called when processing reaches a PINGREQ. True if it has already been answered, which requires a minimal fixed header. */
  takeAnsweredPing(headerBytes: number): boolean {
    if (this.#answeredPings === 0 || headerBytes !== 2) return false
    this.#answeredPings--
    return true
  }

  /** Called when processing reaches an acknowledgement of `type`. True if it has already been applied. */
  takeApplied(type: number): boolean {
    return acknowledgesDelivery(type) && this.acknowledgements.takeApplied()
  }

  /** Scans the next bytes of the input without storing them. The first call must start at a packet boundary. */
  scan(bytes: Uint8Array): void {
    let at = 0
    while (at < bytes.length && this.#part !== 'done') {
      const byte = bytes[at] as number
      let step = 1
      if (this.#part === 'type') {
        this.#firstByte = byte
        this.#lengthBytes = this.#head = this.#headBytes = 0
        this.#part = 'length'
      } else if (this.#part === 'length') {
        this.#scanLength(byte)
      } else if (this.#firstByte === DISCONNECT) {
        this.#foundDisconnect(byte)
      } else {
        if (acknowledgesDelivery(this.#firstByte >> 4) && this.#headBytes < ACKNOWLEDGEMENT_HEAD_BYTES)
          this.#head |= byte << (8 * (ACKNOWLEDGEMENT_HEAD_BYTES - ++this.#headBytes))
        else step = Math.min(this.#remaining, bytes.length - at)
        if (this.#firstByte >> 4 === packetType.subscribe)
          this.#subscribeParts.push(bytes.subarray(at, at + step))
        this.#remaining -= step
        if (this.#remaining === 0) this.#endBody()
      }
      at += step
    }
  }

  #scanLength(byte: number): void {
    this.#remaining += (byte & 0x7f) * 128 ** this.#lengthBytes++
    if (byte >= 0x80) {
      if (this.#lengthBytes === 4) this.#part = 'done'
      return
    }
    this.#part = this.#remaining > 0 ? 'body' : 'type'
    if (this.#remaining > 0) return
    if (this.#firstByte === DISCONNECT) this.#foundDisconnect(0)
    else if (this.#firstByte === PINGREQ && this.#lengthBytes === 1) {
      this.#answeredPings++
      this.#onPing()
    }
  }

  #endBody(): void {
    this.#part = 'type'
    if (this.#subscribeParts.length > 0) {
      const body = Buffer.concat(this.#subscribeParts.splice(0))
      this.routes?.add(body)
    } else if (this.#headBytes >= 2)
      this.acknowledgements.add(this.#firstByte >> 4, this.#head >> 8, this.#head & 0xff)
  }

  #foundDisconnect(reasonCode: number): void {
    this.hasNormalDisconnect = reasonCode === 0
    this.#part = 'done'
  }

  #account(bytes: number): void {
    this.#bytes += bytes
    this.#total.bytes += bytes
  }
}

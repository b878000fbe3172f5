/**
 * Splits a byte stream into MQTT control packets. Unless paused, it does not copy a packet that arrives in one chunk.
 *
 * It reads only the fixed header (MQTT 5 section 2.1). It buffers at most one incomplete packet or, while paused, all unhandled input. It
 * never touches memory for bytes that were announced but have not arrived. Invariant: packets reach the sink in order, and each only once
 * unless the sink returns `retry`.
 */
import { malformed, reason } from '../reason-codes.ts'
import type { PacketFault } from './packet-types.ts'

/**
 * `continue`: deliver the next packet. `pause`: this packet is handled; buffer the rest until `resume`. `retry`: buffer
 * this packet too and deliver it again on `resume`. `closed`: the connection is closed; discard everything.
 */
export type SinkAction = 'continue' | 'pause' | 'retry' | 'closed'

export interface PacketSink {
  /** Receives a whole packet that starts at `start`. Its body, after the fixed header, is [`bodyStart`, `end`). */
  onPacket(bytes: Uint8Array, start: number, bodyStart: number, end: number): SinkAction
}

const badLength = malformed('remaining length is malformed')

const HEADER_BYTES_MAX = 5

/** Largest packet whose buffer is allocated in full up front, until the client's CONNECT has been accepted. */
const PREALLOCATE_BYTES_MAX = 64 * 1024
const PREALLOCATE_ACCEPTED_BYTES_MAX = 1024 * 1024

/** Bytes kept from the start of an oversized packet, to identify it. */
const HEAD_BYTES = 32

export class PacketFramer {
  /** Maximum packet size, including the fixed header. */
  packetBytesMax: number
  /** True once the client's CONNECT has been accepted. */
  isAccepted: boolean
  isPaused = false
  #isClosed = false
  /** True if the sink was given a view into the latest chunk. */
  #isShared = false
  /** Holds the input that the sink has not handled yet; see `incomplete`. Filled up to `#keptBytes`. */
  #kept: Uint8Array | undefined
  #keptBytes = 0
  // Set by `#readHeader`, as is `#end`.
  #bodyStart = 0
  #end = 0

  constructor(packetBytesMax: number, isAccepted = false) {
    this.packetBytesMax = packetBytesMax
    this.isAccepted = isAccepted
  }

  /** True if the framer holds no state, so another framer could take the next bytes. */
  get isIdle(): boolean {
    return this.#kept === undefined && !this.isPaused && !this.#isClosed
  }

  /** True if the sink got no view into the latest chunk, e.g. because the chunk held only a fragment of a packet. */
  get hasCopied(): boolean {
    return !this.#isShared
  }

  /** The buffered bytes: an incomplete packet, the start of an oversized one, or the data held while paused. */
  get incomplete(): Uint8Array {
    return this.#kept?.subarray(0, this.#keptBytes) ?? NOTHING
  }

  /** The size of the buffer behind `incomplete`. */
  get allocatedBytes(): number {
    return this.#kept?.length ?? 0
  }

  /** Processes a chunk and takes ownership of it. After a fault the stream is unrecoverable. */
  feed(chunk: Uint8Array, sink: PacketSink): PacketFault | undefined {
    this.#isShared = false
    if (this.#isClosed) return undefined
    if (this.isPaused) {
      this.#append(chunk, 0, chunk.length)
      return undefined
    }
    if (this.#kept === undefined) return this.#emitPackets(chunk, 0, chunk.length, sink)
    return this.#completeKept(chunk, sink)
  }

  /** Continues after `pause` or `retry`. */
  resume(sink: PacketSink): PacketFault | undefined {
    this.isPaused = false
    const kept = this.#kept
    if (kept === undefined) return undefined
    const length = this.#keptBytes
    this.#clearBuffer()
    return this.#emitPackets(kept, 0, length, sink)
  }

  /** Completes the buffered packet with only the bytes it lacks, so that the rest of the chunk need not be copied. */
  #completeKept(chunk: Uint8Array, sink: PacketSink): PacketFault | undefined {
    let taken = 0
    for (;;) {
      const header = this.#readHeader(this.#kept as Uint8Array, 0, this.#keptBytes)
      if (header === 'malformed') return badLength
      if (header === 'complete' && this.#end > this.packetBytesMax)
        return this.#refuse(this.#end, chunk, taken, chunk.length)
      const missing = header === 'complete' ? this.#end - this.#keptBytes : 1
      if (missing <= 0) break
      if (taken === chunk.length) return undefined
      const step = Math.min(missing, chunk.length - taken)
      this.#append(chunk, taken, taken + step)
      taken += step
    }
    const length = this.#keptBytes
    const whole = this.#kept as Uint8Array
    this.#clearBuffer()
    const fault = this.#emitPackets(whole, 0, length, sink)
    this.#isShared = false
    if (fault !== undefined || taken === chunk.length || this.#isClosed) return fault
    if (this.isPaused) {
      this.#append(chunk, taken, chunk.length)
      return undefined
    }
    return this.#emitPackets(chunk, taken, chunk.length, sink)
  }

  #emitPackets(bytes: Uint8Array, from: number, to: number, sink: PacketSink): PacketFault | undefined {
    let start = from
    while (start < to) {
      const header = this.#readHeader(bytes, start, to)
      if (header === 'malformed') return badLength
      if (header === 'incomplete') break
      const end = this.#end
      if (end - start > this.packetBytesMax) return this.#refuse(end - start, bytes, start, to)
      if (end > to) break
      this.#isShared = true
      const answer = sink.onPacket(bytes, start, this.#bodyStart, end)
      if (answer !== 'continue') {
        if (answer === 'closed') {
          this.#isClosed = true
          return undefined
        }
        this.isPaused = true
        if (answer === 'pause') start = end
        break
      }
      start = end
    }
    if (start < to) this.#append(bytes, start, to)
    return undefined
  }

  #refuse(size: number, bytes: Uint8Array, start: number, to: number): PacketFault {
    this.#append(bytes, start, Math.min(to, start + HEAD_BYTES))
    const key = this.isAccepted ? ' (mqtt.packetBytesMax)' : ''
    const detail = `a packet of ${size} bytes is larger than the limit of ${this.packetBytesMax}${key}`
    return { reasonCode: reason.packetTooLarge, detail }
  }

  #readHeader(bytes: Uint8Array, start: number, to: number): 'complete' | 'incomplete' | 'malformed' {
    let length = 0
    let scale = 1
    for (let i = start + 1; i < start + HEADER_BYTES_MAX; i++) {
      if (i >= to) return 'incomplete'
      const byte = bytes[i] as number
      length += (byte & 0x7f) * scale
      if (byte < 0x80) {
        this.#bodyStart = i + 1
        this.#end = i + 1 + length
        return 'complete'
      }
      scale *= 128
    }
    return 'malformed' // a fifth length byte (MQTT 5 section 1.5.5)
  }

  #append(bytes: Uint8Array, from: number, to: number): void {
    const needed = this.#keptBytes + to - from
    let kept = this.#kept
    if (kept === undefined || kept.length < needed) {
      const grown = Buffer.allocUnsafeSlow(Math.max(needed, this.#allocationSize(bytes, from, to)))
      if (kept !== undefined) grown.set(kept.subarray(0, this.#keptBytes))
      kept = this.#kept = grown
    }
    kept.set(bytes.subarray(from, to), this.#keptBytes)
    this.#keptBytes = needed
  }

  /**
   * Returns the minimum size of a new buffer. Allocating a packet in full avoids copying as it grows, and the memory is untouched until the
   * bytes arrive. Otherwise the buffer doubles, but not beyond the packet, so that its payload can be kept in place.
   */
  #allocationSize(bytes: Uint8Array, from: number, to: number): number {
    const doubled = this.#keptBytes * 2
    const length =
      doubled > 0
        ? this.#packetBytes(this.#kept as Uint8Array, 0, this.#keptBytes)
        : this.#packetBytes(bytes, from, to)
    const preallocateMax = this.isAccepted ? PREALLOCATE_ACCEPTED_BYTES_MAX : PREALLOCATE_BYTES_MAX
    return length <= Math.min(this.packetBytesMax, preallocateMax) ? length : Math.min(doubled, length)
  }

  /** Returns the length of the packet at `start`; infinite if it is unknown, or while paused, when further packets may follow it. */
  #packetBytes(bytes: Uint8Array, start: number, to: number): number {
    if (this.isPaused || this.#readHeader(bytes, start, to) !== 'complete') return Infinity
    return this.#end - start
  }

  #clearBuffer(): void {
    this.#kept = undefined
    this.#keptBytes = 0
  }
}

const NOTHING = new Uint8Array(0)

/**
 * True if the Remaining Length of the packet at `start` is not minimally encoded. MQTT 5 forbids that [MQTT-1.5.5-1],
 * but MQTT 3 does not.
 */
export function isPadded(bytes: Uint8Array, start: number, bodyStart: number): boolean {
  return bodyStart - start > 2 && bytes[bodyStart - 1] === 0
}

/**
 * One direction of a TCP connection with Linux's loss recovery: in-order delivery, delayed and selective acknowledgements, fast
 * retransmit (RACK), the tail loss probe, and the retransmission timeout with backoff.
 *
 * Not modelled: packet reordering, flow control, and the congestion window, except that a timeout reduces it to one segment.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Site } from '../world/network-conditions.ts'
import type { PlacedNetwork } from './placed-network.ts'

const SEGMENT_BYTES_MAX = 1448
const DELAYED_ACK_MS = 40
/** Added to the round-trip time to give the retransmission timeout. */
const RTO_MS_MIN = 200
/** Added to two round-trip times to give the probe timeout, if several segments are in flight. */
const PROBE_MS_MIN = 2
/** Linux backs off further, but by then a broker has replaced the connection. */
const BACKOFF_FACTOR_MAX = 16

export type TcpNetwork = Pick<PlacedNetwork, 'mayDrop' | 'drops' | 'travelMs' | 'roundTripMs'>

interface Segment {
  bytes: number
  readonly writtenMs: number
  /** Callbacks of the writes that end in this segment. */
  readonly deliveries: (() => void)[]
  /** Number of the latest packet that carried the segment; 0 before the first. */
  sentIn: number
  /** Number of the first such packet that arrived; Infinity until then. */
  receivedIn: number
}

export class TcpStream {
  /** The other direction, whose packets carry this direction's acknowledgements. */
  readonly reverse: TcpStream
  readonly #clock: Clock
  readonly #network: TcpNetwork
  readonly #from: Site
  readonly #to: Site
  #lastArrivalMs = 0
  #isClosed = false

  // The sender's state.
  #unacknowledged: Segment[] = []
  #lastSent = 0
  /** Timer expiries since the last progress. The first sends the tail loss probe; the others are retransmission timeouts. */
  #expiries = 0
  #retransmitTimer: Timer | undefined

  // The receiver's state.
  readonly #undelivered: Segment[] = []
  /** Number of the latest packet received. Packets keep their order, so this number serves as a selective acknowledgement. */
  #lastReceived = 0
  #ackTimer: Timer | undefined

  constructor(clock: Clock, network: TcpNetwork, from: Site, to: Site, reverse?: TcpStream) {
    this.#clock = clock
    this.#network = network
    this.#from = from
    this.#to = to
    this.reverse = reverse ?? new TcpStream(clock, network, to, from, this)
  }

  /** Sends `bytes` after `afterMs` of the sender's CPU work. Calls `deliver` once they and all earlier bytes have arrived. */
  write(bytes: number, afterMs: number, deliver: () => void): void {
    if (this.#isClosed) return
    // Acknowledgements have no effect without loss, and would double the simulation's events.
    if (this.#unacknowledged.length === 0 && !this.#network.mayDrop(this.#from, this.#to))
      return this.#carry(bytes, afterMs, deliver)
    const last = this.#unacknowledged.at(-1)
    // The broker coalesces the writes of one event loop turn.
    if (last?.writtenMs === this.#clock.now() && last.bytes + bytes <= SEGMENT_BYTES_MAX) {
      last.bytes += bytes
      last.deliveries.push(deliver)
      return
    }
    for (; bytes > SEGMENT_BYTES_MAX; bytes -= SEGMENT_BYTES_MAX)
      this.#enqueue(SEGMENT_BYTES_MAX, afterMs, [])
    this.#enqueue(bytes, afterMs, [deliver])
  }

  /** Stops sending and retransmitting. Packets in flight still arrive. */
  close(): void {
    this.#isClosed = true
    this.#unacknowledged = []
    this.#retransmitTimer?.cancel()
  }

  #enqueue(bytes: number, afterMs: number, deliveries: (() => void)[]): void {
    const segment = { bytes, deliveries, writtenMs: this.#clock.now(), sentIn: 0, receivedIn: Infinity }
    this.#unacknowledged.push(segment)
    this.#undelivered.push(segment)
    // After a retransmission timeout, new data waits for the next acknowledgement.
    if (this.#expiries <= 1) this.#transmit(segment, afterMs)
    if (this.#expiries === 0) this.#restartTimer(afterMs)
  }

  /** Sends a packet with the other direction's acknowledgement, and with the segment if there is one. */
  #transmit(segment?: Segment, afterMs = 0): void {
    const { reverse } = this
    const acknowledged = reverse.#lastReceived
    reverse.#ackTimer?.cancel()
    reverse.#ackTimer = undefined
    const packet = ++this.#lastSent
    if (segment !== undefined) segment.sentIn = packet
    if (this.#network.drops(this.#from, this.#to)) return
    this.#carry(segment?.bytes ?? 0, afterMs, () => {
      if (segment !== undefined) this.#onSegment(segment, packet)
      reverse.#onAcknowledged(acknowledged)
    })
  }

  #carry(bytes: number, afterMs: number, arrive: () => void): void {
    const nowMs = this.#clock.now()
    const arrivalMs = nowMs + afterMs + this.#network.travelMs(this.#from, this.#to, bytes)
    this.#lastArrivalMs = inOrder(this.#lastArrivalMs, arrivalMs)
    this.#clock.schedule(this.#lastArrivalMs - nowMs, arrive)
  }

  #onSegment(segment: Segment, packet: number): void {
    this.#lastReceived = packet
    segment.receivedIn = Math.min(segment.receivedIn, packet)
    const gap = this.#undelivered.findIndex(({ receivedIn }) => receivedIn === Infinity)
    const ready = this.#undelivered.splice(0, gap === -1 ? Infinity : gap)
    // Bulk data, duplicates, and segments that follow or fill a gap are acknowledged at once.
    if (ready.length !== 1 || segment.bytes === SEGMENT_BYTES_MAX) this.reverse.#transmit()
    else this.#ackTimer ??= this.#clock.schedule(DELAYED_ACK_MS, () => this.reverse.#transmit())
    for (const { deliveries } of ready) for (const deliver of deliveries) deliver()
  }

  #onAcknowledged(packet: number): void {
    const remaining = this.#unacknowledged.filter(({ receivedIn }) => receivedIn > packet)
    if (remaining.length === this.#unacknowledged.length) return
    this.#unacknowledged = remaining
    this.#expiries = 0
    // RACK: a segment is lost if a packet that was sent after it has arrived.
    for (const segment of remaining) if (segment.sentIn < packet) this.#transmit(segment)
    this.#restartTimer()
  }

  #restartTimer(afterMs = 0): void {
    this.#retransmitTimer?.cancel()
    if (this.#unacknowledged.length === 0) return
    this.#retransmitTimer = this.#clock.schedule(afterMs + this.#timeoutMs(), () => {
      const isProbe = this.#expiries++ === 0
      this.#transmit(this.#unacknowledged.at(isProbe ? -1 : 0))
      this.#restartTimer()
    })
  }

  #timeoutMs(): number {
    const roundTripMs = this.#network.roundTripMs(this.#from, this.#to)
    const rtoMs = roundTripMs + RTO_MS_MIN
    if (this.#expiries > 0) return rtoMs * Math.min(2 ** (this.#expiries - 1), BACKOFF_FACTOR_MAX)
    // The acknowledgement of a single segment may be delayed, so its probe waits for the whole timeout.
    return this.#unacknowledged.length === 1 ? rtoMs : Math.min(rtoMs, 2 * roundTripMs + PROBE_MS_MIN)
  }
}

/** Returns `atMs`, or a time just after `previousMs` if that is later. Rounding could reorder events with equal times. */
export function inOrder(previousMs: number, atMs: number): number {
  return Math.max(previousMs + 1e-6, atMs)
}

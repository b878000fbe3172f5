import { packetType } from '../../src/mqtt/wire/packet-types.ts'
import type { Ledger } from './delivery-ledger.ts'
import type { LoadConnection, LoadReceiver } from './load-connection.ts'
import { acknowledgementHead, writeAcknowledgement } from './mqtt-packets.ts'
import type { PublishBatch } from './publish-batch.ts'

export interface PublisherInit {
  index: number
  qos: 0 | 1 | 2
  connection: LoadConnection
  batch: PublishBatch
  ledger: Ledger
  /** Deliveries expected per message. */
  copies: number
  /** In a closed loop, the limit on unacknowledged messages and on undelivered messages. */
  window: number
  /** Called when something was received and the window may have room. */
  wake: () => void
}

/**
 * One publishing client. In a closed loop it waits until a quarter of its window, or one full batch, is free, which
 * keeps writes batched. At a fixed rate it stamps each message with its due time, so a broker stall counts against
 * every delayed message (no coordinated omission).
 */
export class Publisher implements LoadReceiver {
  readonly #init: PublisherInit
  readonly #quantum: number
  #sent = 0
  #completed = 0
  #releases: number[] = []

  constructor(init: PublisherInit) {
    this.#init = init
    this.#quantum = Math.max(1, Math.min(init.window >> 2, init.batch.capacity))
    init.connection.receiver = this
  }

  get sent(): number {
    return this.#sent
  }

  /** True if every message is acknowledged and every delivery has arrived or is presumed lost. */
  get idle(): boolean {
    return this.#unacknowledged === 0 && this.#awaited <= 0
  }

  /** Sends one batch if the socket is writable and enough of the window is free. */
  pumpClosedLoop(now: number): void {
    const { connection, window, batch } = this.#init
    if (connection.blocked) return
    const free = window - Math.max(this.#unacknowledged, this.#awaited)
    if (free < this.#quantum) return
    this.#send(Math.min(free, batch.capacity), now, 0)
  }

  /**
   * Sends up to one batch of due messages, and returns true if it left some for the next call. Message n is due at
   * `start + n * intervalMs`, if that is before `end`. A blocked connection sends nothing and returns false.
   */
  pumpFixedRate(now: number, start: number, intervalMs: number, end: number): boolean {
    if (this.#init.connection.blocked) return false
    // The epsilon keeps a rounding error from making one extra message due at the end.
    const due = Math.ceil((Math.min(now, end) - start) / intervalMs - 1e-6) - this.#sent
    if (due <= 0) return false
    const intended = start + this.#sent * intervalMs
    this.#send(Math.min(due, this.#init.batch.capacity), intended, intervalMs)
    return due > this.#init.batch.capacity
  }

  /** Writes off outstanding QoS 0 deliveries as lost, so that the loop can continue. */
  writeOffOutstanding(): void {
    const { ledger, index, copies } = this.#init
    ledger.writeOff(index, this.#sent, copies)
  }

  onChunkStart(): void {
    this.#releases.length = 0
  }

  onPublish(): void {
    throw new Error('the broker sent a PUBLISH to a client without subscriptions')
  }

  onAcknowledgement(type: number, packetId: number): void {
    if (type === packetType.pubrec) this.#releases.push(packetId)
    else this.#completed++
  }

  onChunkEnd(): void {
    this.#init.wake()
    if (this.#releases.length === 0) return
    const bytes = Buffer.allocUnsafe(this.#releases.length * 4)
    let at = 0
    for (const packetId of this.#releases)
      at = writeAcknowledgement(bytes, at, acknowledgementHead.pubrel, packetId)
    this.#init.connection.write(bytes)
  }

  get #unacknowledged(): number {
    return this.#init.qos === 0 ? 0 : this.#sent - this.#completed
  }

  /** Number of messages neither delivered nor presumed lost; fractional if only some subscribers have received them. */
  get #awaited(): number {
    const { ledger, index, copies } = this.#init
    return copies === 0 ? 0 : this.#sent - ledger.settled(index) / copies
  }

  #send(count: number, sentAt: number, step: number): void {
    const whole = Math.floor(count)
    this.#init.connection.write(this.#init.batch.fill(whole, this.#sent, sentAt, step))
    this.#sent += whole
  }
}

import { packetType } from '../../src/mqtt/wire/packet-types.ts'
import type { Ledger } from './delivery-ledger.ts'
import type { LatencyRecorder } from './latency-recorder.ts'
import type { LoadConnection, LoadReceiver } from './load-connection.ts'
import { acknowledgementHead, writeAcknowledgement } from './mqtt-packets.ts'

export interface SubscriberInit {
  index: number
  connection: LoadConnection
  ledger: Pick<Ledger, 'deliver'>
  latency: LatencyRecorder
  /** Called when something was received and a publisher's window may have room. */
  wake: () => void
  ackDelayMs?: number | undefined
}

/** Maximum acknowledgements per write. They are normally written together after each socket read. */
const acknowledgementsPerWrite = 8192

/** One subscribing client. It records each message, and batches the acknowledgements of each socket read. */
export class Subscriber implements LoadReceiver {
  readonly #init: SubscriberInit
  /** Pending acknowledgements, as pairs of first byte and packet identifier. */
  #pendingAcks: number[] = []

  constructor(init: SubscriberInit) {
    this.#init = init
    init.connection.receiver = this
  }

  onChunkStart(): void {
    this.#init.latency.chunkStart(performance.now())
  }

  onPublish(qos: number, packetId: number, publisher: number, sequence: number, sentAt: number): void {
    this.#init.latency.record(sentAt)
    this.#init.ledger.deliver(this.#init.index, publisher, sequence)
    if (qos > 0) this.#queueAck(qos === 1 ? acknowledgementHead.puback : acknowledgementHead.pubrec, packetId)
  }

  onAcknowledgement(type: number, packetId: number): void {
    if (type === packetType.pubrel) this.#queueAck(acknowledgementHead.pubcomp, packetId)
  }

  onChunkEnd(): void {
    this.#init.latency.chunkEnd()
    this.#init.wake()
    if (this.#pendingAcks.length > 0) this.#flushAcks()
  }

  #queueAck(head: number, packetId: number): void {
    this.#pendingAcks.push(head, packetId)
    if (this.#pendingAcks.length >= 2 * acknowledgementsPerWrite) this.#flushAcks()
  }

  #flushAcks(): void {
    const bytes = Buffer.allocUnsafe(this.#pendingAcks.length * 2)
    for (let i = 0, at = 0; i < this.#pendingAcks.length; i += 2) {
      at = writeAcknowledgement(bytes, at, this.#pendingAcks[i] ?? 0, this.#pendingAcks[i + 1] ?? 0)
    }
    this.#pendingAcks.length = 0
    const { connection, ackDelayMs } = this.#init
    if (ackDelayMs === undefined) connection.write(bytes)
    else setTimeout(() => connection.write(bytes), ackDelayMs)
  }
}

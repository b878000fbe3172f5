import { randomBytes } from 'node:crypto'
import { LoadConnection, type LoadConnectionOptions, type LoadReceiver } from '../load/load-connection.ts'
import {
  acknowledgementHead,
  disconnectPacket,
  pingreqPacket,
  writeAcknowledgement,
} from '../load/mqtt-packets.ts'
import { stampedPublish } from '../load/publish-batch.ts'
import { RunFailure } from '../scope.ts'
import { ensure } from './clients.ts'

/** Stands for the round trip to a real device, so that the broker has to store each delivery. */
export const ackDelayMs = 50
/** Fewer than there are packet identifiers. */
const unacknowledgedMax = 60_000
const noise = randomBytes(1024 * 1024)

/** The payload starts with `subject`, a number that identifies the topic, and `sequence`. Half of it is compressible. */
export interface SoakMessage {
  topic: string
  retain: boolean
  payloadBytes: number
  subject: number
  sequence: number
}

export interface SoakClientOptions extends Omit<LoadConnectionOptions, 'version'> {
  onMessage?: (subject: number, sequence: number, sentAt: number) => void
}

/** An MQTT 3.1.1 client that publishes at QoS 1 without waiting, and needs little CPU time. Its promises reject with `RunFailure`. */
export class SoakClient implements LoadReceiver {
  isConnected = false
  readonly #options: SoakClientOptions
  #connection: LoadConnection | undefined
  /** The packet identifiers of the QoS 1 messages in the current read. */
  readonly #receivedIds: number[] = []
  #sent = 0
  #acknowledged = 0
  #onAllAcknowledged: (() => void) | undefined

  constructor(options: SoakClientOptions) {
    this.#options = options
  }

  get unacknowledged(): number {
    return this.#sent - this.#acknowledged
  }

  /** Returns true if the session existed. */
  async connect(): Promise<boolean> {
    const { isSessionPresent } = await LoadConnection.open({ ...this.#options, version: 4 }, connection => {
      connection.receiver = this
      this.#connection = connection
    }).catch(failRun)
    this.isConnected = true
    return isSessionPresent
  }

  async subscribe(filter: string, qos: 0 | 1): Promise<void> {
    await this.#connection?.subscribe(filter, qos).catch(failRun)
  }

  /** First waits for outstanding PUBACKs, because the client does not retransmit. */
  async disconnect(): Promise<void> {
    this.isConnected = false
    if (this.unacknowledged > 0) await new Promise<void>(resolve => (this.#onAllAcknowledged = resolve))
    const connection = this.#connection
    this.#connection = undefined
    await connection?.close(disconnectPacket)
  }

  /** Sends the messages in one write. */
  publish(messages: readonly SoakMessage[]): void {
    ensure(this.unacknowledged < unacknowledgedMax, 'the cluster does not keep up with the load')
    this.#connection?.write(Buffer.concat(messages.map(message => encode(message, this.#sent++))))
  }

  ping(): void {
    this.#connection?.write(pingreqPacket)
  }

  onPublish(qos: number, packetId: number, subject: number, sequence: number, sentAt: number): void {
    this.#options.onMessage?.(subject, sequence, sentAt)
    if (qos > 0) this.#receivedIds.push(packetId)
  }

  onAcknowledgement(): void {
    if (++this.#acknowledged === this.#sent) this.#onAllAcknowledged?.()
  }

  onChunkStart(): void {}

  onChunkEnd(): void {
    if (this.#receivedIds.length === 0) return
    const pubacks = Buffer.allocUnsafe(4 * this.#receivedIds.length)
    let at = 0
    for (const id of this.#receivedIds.splice(0))
      at = writeAcknowledgement(pubacks, at, acknowledgementHead.puback, id)
    const connection = this.#connection
    setTimeout(() => {
      if (connection === this.#connection) connection?.write(pubacks)
    }, ackDelayMs)
  }
}

function encode({ topic, retain, payloadBytes, subject, sequence }: SoakMessage, sent: number): Buffer {
  const options = { version: 4, qos: 1, topic, retain, payloadBytes } as const
  const packet = stampedPublish(options, sent, sequence, performance.now())
  packet.writeUInt32BE(subject, packet.length - payloadBytes)
  noise.copy(
    packet,
    packet.length - payloadBytes / 2,
    Math.floor(Math.random() * (noise.length - payloadBytes)),
  )
  return packet
}

function failRun(error: unknown): never {
  throw error instanceof Error ? new RunFailure(error.message) : error
}

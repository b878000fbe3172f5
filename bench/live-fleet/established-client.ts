import { generate } from 'mqtt-packet'
import { errorMessage } from '../../core/errors.ts'
import { LoadConnection } from '../load/load-connection.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import { stampBytes } from '../load/publish-batch.ts'
import { RunFailure } from '../scope.ts'

/** A client that stays connected while the fleet reconnects, and times the QoS 1 messages that it sends to itself. */
export class EstablishedClient {
  wasDisconnected = false
  readonly #clientId: string
  readonly #broker: SocketOptions
  readonly #messages: { readonly sentAtMs: number; receivedAtMs?: number }[] = []
  #connection: LoadConnection | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(broker: SocketOptions) {
    this.#broker = broker
    this.#clientId = `established-${broker.port}`
  }

  /** A message that has not arrived counts with its age. */
  get latenciesMs(): number[] {
    return this.#messages.map(({ sentAtMs, receivedAtMs = performance.now() }) => receivedAtMs - sentAtMs)
  }

  async connect(): Promise<void> {
    try {
      this.#connection = await LoadConnection.open({
        ...this.#broker,
        version: 4,
        clientId: this.#clientId,
        cleanSession: true,
        payloadBytes: stampBytes,
        onFault: () => (this.wasDisconnected = true),
      })
      await this.#connection.subscribe(this.#clientId, 1)
    } catch (error) {
      throw new RunFailure(errorMessage(error))
    }
    this.#connection.receiver = {
      onPublish: (_qos, messageId, _publisher, sequence) => {
        this.#messages[sequence]!.receivedAtMs ??= performance.now()
        this.#connection?.write(generate({ cmd: 'puback', messageId }))
      },
      onAcknowledgement() {},
      onChunkStart() {},
      onChunkEnd() {},
    }
  }

  /** Sends at a fixed rate, whether or not earlier messages have arrived. */
  start(intervalMs: number): void {
    this.#timer = setInterval(() => this.#send(), intervalMs)
  }

  /** Stops sending. The connection ends with its broker. */
  stop(): void {
    clearInterval(this.#timer)
  }

  #send(): void {
    if (this.wasDisconnected) return
    const sequence = this.#messages.push({ sentAtMs: performance.now() }) - 1
    const payload = Buffer.alloc(stampBytes)
    payload.writeUInt32BE(sequence, 4)
    const message = { topic: this.#clientId, payload, messageId: 1 + (sequence % 0xffff) }
    this.#connection?.write(generate({ cmd: 'publish', qos: 1, dup: false, retain: false, ...message }))
  }
}

import { randomUUID } from 'node:crypto'
import { generate } from 'mqtt-packet'
import { errorMessage } from '../../core/errors.ts'
import { LoadConnection } from '../load/load-connection.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import { stampBytes } from '../load/publish-batch.ts'
import { RunFailure } from '../scope.ts'

/** A publisher and a subscriber that stay connected while the fleet reconnects, and time the QoS 1 messages between them. */
export class EstablishedPair {
  disconnects = 0
  readonly #topic = `established-${randomUUID()}`
  readonly #messages: { readonly sentAtMs: number; receivedAtMs?: number }[] = []
  #publisher: LoadConnection | undefined
  #subscriber: LoadConnection | undefined
  #timer: NodeJS.Timeout | undefined

  /** A message that has not arrived counts with its age. */
  get latenciesMs(): number[] {
    return this.#messages.map(({ sentAtMs, receivedAtMs = performance.now() }) => receivedAtMs - sentAtMs)
  }

  async connect(from: SocketOptions, to: SocketOptions): Promise<void> {
    const options = { cleanSession: true, payloadBytes: stampBytes, onFault: () => this.disconnects++ }
    try {
      this.#publisher = await LoadConnection.open({
        ...from,
        ...options,
        version: 4,
        clientId: `${this.#topic}-out`,
      })
      // The barrier, which needs MQTT 5, ensures that the first message is routed between nodes.
      const isRouted = from.port !== to.port
      this.#subscriber = await LoadConnection.open({
        ...to,
        ...options,
        version: isRouted ? 5 : 4,
        clientId: `${this.#topic}-in`,
      })
      await this.#subscriber.subscribe(this.#topic, 1, isRouted ? 'all' : undefined)
    } catch (error) {
      throw new RunFailure(errorMessage(error))
    }
    this.#subscriber.receiver = {
      onPublish: (_qos, messageId, _publisher, sequence) => {
        this.#messages[sequence]!.receivedAtMs ??= performance.now()
        this.#subscriber?.write(generate({ cmd: 'puback', messageId }))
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

  /** Stops sending. The connections end with their brokers. */
  stop(): void {
    clearInterval(this.#timer)
  }

  #send(): void {
    if (this.disconnects > 0) return
    const sequence = this.#messages.push({ sentAtMs: performance.now() }) - 1
    const payload = Buffer.alloc(stampBytes)
    payload.writeUInt32BE(sequence, 4)
    const message = { topic: this.#topic, payload, messageId: 1 + (sequence % 0xffff) }
    this.#publisher?.write(generate({ cmd: 'publish', qos: 1, dup: false, retain: false, ...message }))
  }
}

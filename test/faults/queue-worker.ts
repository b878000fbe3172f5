import type { IPublishPacket } from 'mqtt-packet'
import { PacketSocket } from '../durability/packet-socket.ts'

/** A durable-queue consumer without a persistent session. `answerTo` decides its response to each message. */
export class QueueWorker {
  readonly #clientId: string
  readonly #queue: string
  readonly #answerTo: (payload: string, attempt: number) => number
  #socket: PacketSocket | undefined
  /** Payloads that this consumer has acknowledged as processed. */
  readonly done = new Set<string>()

  /** `answerTo` returns the PUBACK reason code for a delivery. */
  constructor(clientId: string, queue: string, answerTo: (payload: string, attempt: number) => number) {
    this.#clientId = clientId
    this.#queue = queue
    this.#answerTo = answerTo
  }

  /** Resolves with true once it is consuming, or false on failure. It never reconnects by itself. */
  connect(target: string): Promise<boolean> {
    this.#socket?.drop()
    return new Promise(resolve => {
      const socket = new PacketSocket(
        target,
        5,
        packet => {
          if (packet.cmd === 'connack') {
            const subscriptions = [{ topic: `$queue/${this.#queue}`, qos: 1 as const }]
            if (packet.reasonCode === 0) socket.send({ cmd: 'subscribe', messageId: 1, subscriptions })
            else resolve(false)
          } else if (packet.cmd === 'suback') resolve((packet.granted[0] as number) < 0x80)
          else if (packet.cmd === 'publish') this.#onPublish(packet, socket)
        },
        () => resolve(false),
      )
      this.#socket = socket
      const identity = { clientId: this.#clientId, clean: true, keepalive: 0 }
      socket.send({ cmd: 'connect', protocolId: 'MQTT', protocolVersion: 5, ...identity })
    })
  }

  drop(): void {
    this.#socket?.drop()
  }

  #onPublish({ messageId = 0, payload, properties }: IPublishPacket, socket: PacketSocket): void {
    const text = String(payload)
    const reasonCode = this.#answerTo(text, Number(properties?.userProperties?.['attempt']))
    socket.send({ cmd: 'puback', messageId, reasonCode })
    if (reasonCode < 0x80) this.done.add(text)
  }
}

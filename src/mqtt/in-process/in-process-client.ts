/**
 * An MQTT 5 subscriber that runs in the broker's process and connects over a `MemoryStream`.
 *
 * Its packets take the same path as a network client's, so validation, lease checks, backpressure and acknowledgement guarantees all
 * apply. The broker trusts it: authentication, ACLs, the ban check at CONNECT and the rate and connection limits in `ClientLimits` do not
 * apply. One instance is one subscription on a clean session; it never reconnects or retransmits.
 */
import { parser, type IPublishPacket, type Packet, generate } from 'mqtt-packet'
import type { GrapevineError } from '../../../core/errors.ts'
import type { ClientId } from '../../../core/ids.ts'
import { inProcessId } from '../../../core/in-process.ts'
import type { ByteStream } from '../../../core/ports/byte-stream.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { Random } from '../../../core/ports/random.ts'
import type { QoS } from '../../../core/qos.ts'
import { reason } from '../reason-codes.ts'
import { MemoryStream } from './memory-stream.ts'
import type { ReceivedMessage } from './messages.ts'
import { nodeUnavailable } from './ordered-publisher.ts'

const VERSION_5 = { protocolVersion: 5 }

export interface InProcessPorts {
  readonly clock: Clock
  readonly random: Random
  /** Passes the broker its end of the connection. */
  accept(stream: ByteStream): void
}

export interface InProcessListener {
  /** At QoS 1 and 2, the message occupies the in-flight window until `acknowledge` is called with a PUBACK reason code. */
  onMessage(message: ReceivedMessage, acknowledge: (reasonCode: number) => void): void
  /** Called once when the connection is refused or lost; not called after `close`. */
  onLost?(error: GrapevineError): void
}

export class InProcessClient {
  readonly clientId: ClientId
  readonly #stream: MemoryStream
  readonly #listener: InProcessListener
  /** Resolves on a successful CONNACK. Rejects with NODE_UNAVAILABLE if the connection is refused or ends first. */
  readonly #connack = Promise.withResolvers<void>()
  readonly #closed = Promise.withResolvers<void>()
  #suback: PromiseWithResolvers<number> | undefined
  #error: GrapevineError | undefined

  constructor(ports: InProcessPorts, listener: InProcessListener) {
    this.clientId = inProcessId(ports.random)
    this.#connack.promise.catch(() => undefined) // `subscribe` reports the failure too
    this.#listener = listener
    const [own, brokers] = MemoryStream.pair(ports.clock)
    this.#stream = own
    const packets = parser(VERSION_5).on('packet', packet => this.#onPacket(packet))
    packets.on('error', (error: Error) => this.#lose(error.message))
    own.listen({
      onData: chunk => void packets.parse(chunk as Buffer),
      onDrain: () => undefined,
      onClose: () => {
        this.#lose('the broker closed the connection')
        this.#closed.resolve()
      },
    })
    this.#send({ cmd: 'connect', clientId: this.clientId, protocolVersion: 5, clean: true, keepalive: 0 })
    ports.accept(brokers)
  }

  get isClosed(): boolean {
    return this.#error !== undefined
  }

  /** Call at most once. Resolves with the reason code of SUBACK. A malformed filter closes the connection. */
  async subscribe(filter: string, qos: QoS): Promise<number> {
    await this.#connack.promise
    if (this.#error !== undefined) throw this.#error
    this.#suback = Promise.withResolvers()
    this.#send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: filter, qos }] })
    return this.#suback.promise
  }

  /** Stops reading from the broker. Messages that have already been read still arrive. */
  pause(): void {
    this.#stream.pause()
  }

  resume(): void {
    this.#stream.resume()
  }

  /** Disconnects and rejects a pending `subscribe` with `detail`. */
  close(detail: string): Promise<void> {
    this.#send({ cmd: 'disconnect', reasonCode: reason.normalDisconnection })
    this.#fail(detail)
    return this.#closed.promise
  }

  #onPacket(packet: Packet): void {
    if (this.#error !== undefined) return
    const { messageId = 0 } = packet
    switch (packet.cmd) {
      case 'connack':
        if (packet.reasonCode !== reason.success) return this.#lose(packet.properties?.reasonString)
        return this.#connack.resolve()
      case 'publish':
        return this.#onPublish(packet)
      case 'pubrel':
        return this.#send({ cmd: 'pubcomp', messageId })
      case 'suback':
        return this.#suback?.resolve(packet.granted[0] as number)
      case 'disconnect':
        return this.#lose(packet.properties?.reasonString)
    }
  }

  #onPublish({ topic, payload, qos, retain, properties = {}, messageId = 0 }: IPublishPacket): void {
    this.#listener.onMessage({ topic, payload: payload as Buffer, qos, retain, properties }, reasonCode => {
      if (qos > 0) this.#send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId, reasonCode })
    })
  }

  #send(packet: Packet): void {
    this.#stream.write(generate(packet, VERSION_5))
  }

  #lose(detail = 'the broker refused the connection'): void {
    if (this.#error === undefined) {
      const error = this.#fail(detail)
      this.#listener.onLost?.(error)
    }
  }

  #fail(detail: string): GrapevineError {
    const error = (this.#error ??= nodeUnavailable(detail))
    this.#stream.end()
    this.#connack.reject(error)
    this.#suback?.reject(error)
    return error
  }
}

import type { Duplex } from 'node:stream'
import { generate, parser, type Packet } from 'mqtt-packet'
import { openStream, type SocketOptions } from '../load/load-socket.ts'

const V5 = { protocolVersion: 5 } as const
const SESSION_EXPIRY_SECONDS = 86_400
/** Longer than the time for which a node holds a CONNECT during a failover. */
const RESPONSE_TIMEOUT_MS = 30_000

export interface FleetClientOptions extends Omit<SocketOptions, 'port'> {
  /** By default, the session is persistent. */
  cleanSession?: boolean
  /** Also receives the messages that arrive together with CONNACK. */
  onMessage?: FleetClient['onMessage'] | undefined
}

/** An MQTT 5 client that publishes at QoS 1, and sends one request or batch at a time. No method rejects. */
export class FleetClient {
  isSessionPresent = false
  /** By default, keeps the payload for `receive`. */
  onMessage = (_topic: string, payload: string): void => this.#payloads.put(payload)
  readonly closed: Promise<unknown>
  readonly #socket: Duplex
  readonly #responses = new Mailbox<Packet>()
  readonly #payloads = new Mailbox<string>()

  private constructor(options: SocketOptions) {
    const packets = parser(V5)
    this.#socket = openStream(options)
      .on('data', (chunk: Buffer) => packets.parse(chunk))
      .on('error', () => undefined) // `close` follows
      .on('close', () => [this.#responses, this.#payloads].forEach(mailbox => mailbox.close()))
    this.closed = new Promise(resolve => this.#socket.once('close', resolve))
    packets.on('packet', packet => {
      if (packet.cmd !== 'publish') return this.#responses.put(packet)
      if (packet.qos > 0) this.#send({ cmd: 'puback', messageId: packet.messageId ?? 0 })
      this.onMessage(packet.topic, packet.payload.toString())
    })
  }

  /** Resolves with undefined if the connection fails or is refused. */
  static async connect(
    port: number,
    clientId: string,
    { cleanSession: clean = false, onMessage, ...socket }: FleetClientOptions = {},
  ): Promise<FleetClient | undefined> {
    const client = new FleetClient({ ...socket, port })
    if (onMessage !== undefined) client.onMessage = onMessage
    const properties = { sessionExpiryInterval: clean ? 0 : SESSION_EXPIRY_SECONDS }
    const connack = await client.#request({ cmd: 'connect', ...V5, clientId, clean, properties })
    if (connack?.cmd !== 'connack' || connack.reasonCode !== 0) return void client.#socket.destroy()
    client.isSessionPresent = connack.sessionPresent
    return client
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed
  }

  async subscribe(filters: readonly string[], qos: 0 | 1 = 1): Promise<boolean> {
    const subscriptions = filters.map(topic => ({ topic, qos }))
    const suback = await this.#request({ cmd: 'subscribe', messageId: 1, subscriptions })
    return suback?.cmd === 'suback' && suback.granted.every(code => code === qos)
  }

  async unsubscribe(filter: string): Promise<boolean> {
    const unsuback = await this.#request({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: [filter] })
    return unsuback?.cmd === 'unsuback' && unsuback.granted.every(code => code === 0)
  }

  /** Resolves with true once the broker has acknowledged the message. */
  publish(topic: string, payload: string): Promise<boolean> {
    return this.publishBatch([{ topic, payload, retain: false }])
  }

  /** Sends the messages in one write, and resolves with true once the broker has acknowledged them all. */
  async publishBatch(
    messages: readonly { topic: string; payload: string | Buffer; retain: boolean }[],
  ): Promise<boolean> {
    this.#socket.cork()
    for (const [i, message] of messages.entries())
      this.#send({ cmd: 'publish', messageId: i + 1, qos: 1, dup: false, ...message })
    this.#socket.uncork()
    for (let pending = messages.length; pending > 0; pending--) {
      const puback = await this.#responses.take()
      if (puback?.cmd !== 'puback' || (puback.reasonCode ?? 0) >= 0x80) return false
    }
    return true
  }

  async ping(): Promise<boolean> {
    return (await this.#request({ cmd: 'pingreq' }))?.cmd === 'pingresp'
  }

  /** Resolves with the next payload, or with undefined on a timeout or when the connection closes. */
  receive(): Promise<string | undefined> {
    return this.#payloads.take()
  }

  async disconnect(): Promise<void> {
    await this.#request({ cmd: 'disconnect' })
    this.#socket.destroy()
  }

  #request(packet: Packet): Promise<Packet | undefined> {
    this.#send(packet)
    return this.#responses.take()
  }

  #send(packet: Packet): void {
    if (this.#socket.writable) this.#socket.write(generate(packet, V5))
  }
}

/** A queue with a single reader. */
class Mailbox<T> {
  readonly #items: T[] = []
  #wake: (() => void) | undefined
  #isClosed = false

  put(item: T): void {
    this.#items.push(item)
    this.#wake?.()
  }

  close(): void {
    this.#isClosed = true
    this.#wake?.()
  }

  async take(): Promise<T | undefined> {
    if (this.#items.length === 0 && !this.#isClosed) {
      const { promise, resolve } = Promise.withResolvers<void>()
      const timer = setTimeout(resolve, RESPONSE_TIMEOUT_MS)
      this.#wake = resolve
      await promise
      clearTimeout(timer)
    }
    return this.#items.shift()
  }
}

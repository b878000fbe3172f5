import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { generate, parser, type IPublishPacket, type Packet } from 'mqtt-packet'
import { openSocket } from '../load/load-socket.ts'

const V5 = { protocolVersion: 5 } as const
/** Longer than the time for which a node holds a CONNECT during a failover. */
const CONNECT_TIMEOUT_MS = 60_000
const RETRY_MS = 500

export interface RoamingClientOptions {
  readonly clientId: string
  /** The Session Expiry Interval in seconds. */
  readonly expirySeconds: number
  readonly willTopic?: string
  /** Returns the port for the next connection attempt. */
  readonly choosePort: () => number
  /** Ends all retries. Pending requests then never resolve. */
  readonly signal: AbortSignal
  /** Called once for a QoS 2 message, however often its PUBLISH is retransmitted. */
  readonly onMessage?: (topic: string, payload: string) => void
  /** Called with the time from CONNECT to CONNACK when the session is resumed on another node. */
  readonly onMigration?: (ms: number) => void
  readonly onSessionLost?: () => void
}

interface Request {
  /** The packet to retransmit after a reconnect. */
  packet: Packet
  readonly resolve: (isAccepted: boolean) => void
}

/**
 * An MQTT 5 client with the session state of QoS 1 and 2. Between `wake` and `sleep` it reconnects by itself. A request resolves once the
 * broker has accepted it, and is repeated until then.
 */
export class RoamingClient {
  readonly #options: RoamingClientOptions
  readonly #requests = new Map<number, Request>()
  /** Packet identifiers of received QoS 2 messages that await PUBREL. */
  readonly #unreleased = new Set<number>()
  #lastId = 0
  /** Set while the broker has accepted the connection. */
  #socket: Socket | undefined
  /** The port of the last accepted connection. */
  #port: number | undefined
  #isAwake = false
  #connections: Promise<void> | undefined

  constructor(options: RoamingClientOptions) {
    this.#options = options
  }

  /** Resolves at the first accepted connection. */
  wake(): Promise<void> {
    this.#isAwake = true
    return new Promise(resolve => {
      this.#connections = this.#stayConnected(resolve)
    })
  }

  /** Disconnects. With `endsSession`, the session ends now if the DISCONNECT arrives, and otherwise when it expires. */
  async sleep(endsSession = false): Promise<void> {
    this.#isAwake = false
    this.#send({ cmd: 'disconnect', ...(endsSession && { properties: { sessionExpiryInterval: 0 } }) })
    this.#socket?.end()
    this.#socket = undefined
    await this.#connections
  }

  publish(topic: string, payload: string, qos: 1 | 2, retain = false): Promise<void> {
    return this.#request({ cmd: 'publish', topic, payload, qos, retain, dup: false })
  }

  subscribe(filters: readonly string[], qos: 1 | 2): Promise<void> {
    return this.#request({ cmd: 'subscribe', subscriptions: filters.map(topic => ({ topic, qos })) })
  }

  unsubscribe(filter: string): Promise<void> {
    return this.#request({ cmd: 'unsubscribe', unsubscriptions: [filter] })
  }

  async #request(content: Packet): Promise<void> {
    for (; ; await sleep(RETRY_MS)) {
      const messageId = (this.#lastId = (this.#lastId % 0xffff) + 1)
      const packet = { ...content, messageId }
      const { promise, resolve } = Promise.withResolvers<boolean>()
      this.#requests.set(messageId, { packet, resolve })
      this.#send(packet)
      if (await promise) return
    }
  }

  async #stayConnected(onAccepted: () => void): Promise<void> {
    const isWanted = (): boolean => this.#isAwake && !this.#options.signal.aborted
    while (isWanted()) {
      await this.#connectOnce(onAccepted)
      if (isWanted()) await sleep(RETRY_MS)
    }
  }

  /** Resolves when the connection has closed. */
  async #connectOnce(onAccepted: () => void): Promise<void> {
    const { clientId, expirySeconds, willTopic, choosePort, onMigration, onSessionLost } = this.#options
    const port = choosePort()
    const startMs = performance.now()
    const packets = parser(V5)
    const socket = openSocket({ port })
      .setNoDelay()
      .setTimeout(CONNECT_TIMEOUT_MS, () => socket.destroy())
      .on('data', (chunk: Buffer) => packets.parse(chunk))
      .on('error', () => undefined) // `close` follows
    packets.on('packet', packet => {
      if (packet.cmd !== 'connack') return socket === this.#socket ? this.#receive(packet) : undefined
      if (packet.reasonCode !== 0) return void socket.destroy()
      if (this.#port !== undefined && !packet.sessionPresent) {
        this.#unreleased.clear()
        onSessionLost?.()
      } else if (this.#port !== undefined && this.#port !== port) onMigration?.(performance.now() - startMs)
      this.#port = port
      if (!this.#isAwake) return void socket.end(generate({ cmd: 'disconnect' }, V5))
      this.#socket = socket.setTimeout(0)
      for (const { packet: sent } of this.#requests.values())
        this.#send(sent.cmd === 'publish' ? { ...sent, dup: true } : sent)
      onAccepted()
    })
    const will =
      willTopic === undefined ? {} : { will: { topic: willTopic, payload: 'lost', qos: 1 as const } }
    const properties = { sessionExpiryInterval: expirySeconds }
    socket.write(generate({ cmd: 'connect', ...V5, clientId, clean: false, properties, ...will }, V5))
    await new Promise(resolve => socket.once('close', resolve))
    this.#socket = undefined
  }

  #receive(packet: Packet): void {
    const { messageId = 0 } = packet
    const isSuccess = !('reasonCode' in packet) || (packet.reasonCode ?? 0) < 0x80
    if (packet.cmd === 'publish') this.#deliver(packet, messageId)
    else if (packet.cmd === 'pubrel') {
      this.#unreleased.delete(messageId)
      this.#send({ cmd: 'pubcomp', messageId })
    } else if (packet.cmd === 'pubrec' && isSuccess) {
      const request = this.#requests.get(messageId)
      if (request !== undefined) this.#send((request.packet = { cmd: 'pubrel', messageId }))
    } else if (packet.cmd === 'suback')
      this.#settle(
        messageId,
        packet.granted.every(code => Number(code) < 0x80),
      )
    // PUBCOMP reports an unknown identifier when a PUBREL is retransmitted, but the message has been accepted.
    else if (packet.cmd !== 'disconnect') this.#settle(messageId, isSuccess || packet.cmd === 'pubcomp')
  }

  #deliver({ topic, payload, qos }: IPublishPacket, messageId: number): void {
    if (qos < 2 || !this.#unreleased.has(messageId)) this.#options.onMessage?.(topic, payload.toString())
    if (qos === 2) this.#unreleased.add(messageId)
    if (qos > 0) this.#send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId })
  }

  #settle(messageId: number, isAccepted: boolean): void {
    this.#requests.get(messageId)?.resolve(isAccepted)
    this.#requests.delete(messageId)
  }

  #send(packet: Packet): void {
    if (this.#socket?.writable === true) this.#socket.write(generate(packet, V5))
  }
}

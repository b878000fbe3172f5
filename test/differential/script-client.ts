import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { generate, type IPublishPacket, type Packet, parser } from 'mqtt-packet'
import type { ClientOptions, Message, Subscription } from './script.ts'

/** Only a broker that hangs or loses a packet takes this long, even on a loaded machine. */
const WAIT_TIMEOUT_MS = 60_000
/** Unacknowledged messages per publisher; Mosquitto allows 20. */
const PUBLISH_WINDOW = 10

/**
 * An MQTT client with a session that outlasts its connections. Unlike MQTT.js, it can withhold acknowledgements, stop reading, and
 * abandon a connection without closing it.
 */
export class ScriptClient {
  readonly name: string
  /** The number of connections so far. */
  connections = 0
  readonly #clientId: string
  readonly #options: ClientOptions
  readonly #onMessage: (packet: IPublishPacket) => void
  readonly #changes = new EventEmitter().setMaxListeners(0)
  readonly #sockets: Socket[] = []
  /** The broker's responses that no caller has taken yet. */
  readonly #responses: Packet[] = []
  /** The identifiers of received QoS 2 messages whose PUBREL has not arrived. */
  readonly #unreleased = new Set<number | undefined>()
  /** Defined while the client withholds its acknowledgements. */
  #withheld: Packet[] | undefined
  #lastPacketId = 0
  #fault: Error | undefined

  constructor(prefix: string, options: ClientOptions, onMessage: (packet: IPublishPacket) => void) {
    this.name = options.name
    this.#clientId = `${prefix}-${options.name}`
    this.#options = options
    this.#onMessage = onMessage
  }

  get #socket(): Socket {
    return this.#sockets.at(-1) ?? assert.fail(`${this.name} has not connected`)
  }

  /** Returns Session Present. An earlier connection stays open, but the client ignores its packets. */
  async connect(port: number, clean: boolean, will?: Message): Promise<boolean> {
    const { version, isPersistent, receiveMaximum } = this.#options
    this.#open(port)
    if (clean) this.#unreleased.clear()
    this.#withheld &&= []
    this.#send({
      cmd: 'connect',
      protocolVersion: version,
      clientId: this.#clientId,
      clean,
      keepalive: 600,
      properties: {
        sessionExpiryInterval: isPersistent ? 3600 : 0,
        ...(receiveMaximum !== undefined && { receiveMaximum }),
      },
      ...(will && { will: { ...will, payload: payloadOf(will) } }),
    })
    const { reasonCode, returnCode, sessionPresent } = await this.#response('connack')
    assert.equal(reasonCode ?? returnCode, 0, `the CONNECT of ${this.name} was refused`)
    return sessionPresent
  }

  /** Closes the connection, after a DISCONNECT if there is a reason code. */
  async leave(reasonCode?: number): Promise<void> {
    if (reasonCode !== undefined) this.#send({ cmd: 'disconnect', reasonCode })
    this.#socket.end()
    await this.until(() => this.#socket.closed, 'the end of its connection')
  }

  /** Returns the reason code. */
  async subscribe({ filter, identifier, ...options }: Subscription): Promise<number> {
    const messageId = ++this.#lastPacketId
    this.#send({
      cmd: 'subscribe',
      messageId,
      subscriptions: [{ topic: filter, ...options }],
      ...(identifier !== undefined && { properties: { subscriptionIdentifier: identifier } }),
    })
    return Number((await this.#response('suback', messageId)).granted[0])
  }

  /** Returns the reason code, which MQTT 3.1.1 lacks. */
  async unsubscribe(filter: string): Promise<number | undefined> {
    const messageId = ++this.#lastPacketId
    this.#send({ cmd: 'unsubscribe', messageId, unsubscriptions: [filter] })
    const { granted } = await this.#response('unsuback', messageId)
    return this.#options.version === 5 ? granted[0] : undefined
  }

  /** Pipelines the messages, and resolves when those above QoS 0 have been acknowledged. */
  async publish(messages: readonly Message[]): Promise<void> {
    const inFlight: Promise<void>[] = []
    for (const [index, message] of messages.entries()) {
      // Mosquitto routes a QoS 2 message at its PUBREL, so a message with a lower QoS would overtake it.
      const wouldOvertake = messages[index - 1]?.qos === 2 && message.qos < 2
      if (wouldOvertake || inFlight.length === PUBLISH_WINDOW) await Promise.all(inFlight.splice(0))
      inFlight.push(this.#publish(message))
    }
    await Promise.all(inFlight)
  }

  async ping(): Promise<void> {
    this.#send({ cmd: 'pingreq' })
    await this.#response('pingresp')
  }

  stopAcknowledging(): void {
    this.#withheld = []
  }

  stopReading(): void {
    this.#socket.pause()
  }

  catchUp(): void {
    for (const packet of this.#withheld ?? []) this.#send(packet)
    this.#withheld = undefined
    this.#socket.resume()
  }

  /** Waits for a condition that only this client's connection can change. */
  async until(condition: () => boolean, what: string): Promise<void> {
    const signal = AbortSignal.timeout(WAIT_TIMEOUT_MS)
    while (!condition()) {
      if (this.#fault !== undefined) throw this.#fault
      await once(this.#changes, 'change', { signal }).catch(() =>
        assert.fail(`${this.name} timed out waiting for ${what}`),
      )
    }
  }

  /** Ends all connections, without triggering a will. */
  close(): void {
    if (this.#sockets.length > 0) this.#send({ cmd: 'disconnect' })
    for (const socket of this.#sockets) socket.resume().end()
  }

  async #publish(message: Message): Promise<void> {
    const messageId = ++this.#lastPacketId
    this.#send({ ...message, cmd: 'publish', payload: payloadOf(message), dup: false, messageId })
    if (message.qos === 0) return
    const { reasonCode = 0 } = await this.#response(message.qos === 1 ? 'puback' : 'pubrec', messageId)
    assert.ok(reasonCode < 0x80, `${message.label} was refused with 0x${reasonCode.toString(16)}`)
    if (message.qos === 1) return
    this.#send({ cmd: 'pubrel', messageId })
    await this.#response('pubcomp', messageId)
  }

  #open(port: number): void {
    const socket = connect({ port, host: '127.0.0.1', noDelay: true })
    this.#sockets.push(socket)
    this.connections++
    const packets = parser({ protocolVersion: this.#options.version })
    packets.on('packet', packet => this.#receive(packet))
    packets.on('error', (error: Error) => (this.#fault = error))
    socket.on('data', (chunk: Buffer) => {
      if (socket === this.#socket) packets.parse(chunk)
      this.#changes.emit('change')
    })
    let hasLeft = false
    socket.prependListener('end', () => (hasLeft = socket.writableEnded))
    socket.on('error', () => (hasLeft ||= socket.writableEnded))
    socket.on('close', () => {
      if (socket === this.#socket && !hasLeft)
        this.#fault = new Error(`the broker disconnected ${this.name}: ${JSON.stringify(this.#responses)}`)
      this.#changes.emit('change')
    })
  }

  #receive(packet: Packet): void {
    const { messageId = 0 } = packet
    if (packet.cmd === 'pubrel') {
      this.#unreleased.delete(messageId)
      this.#send({ cmd: 'pubcomp', messageId })
    } else if (packet.cmd === 'publish') {
      if (packet.qos < 2 || !this.#unreleased.has(messageId)) this.#onMessage(packet)
      if (packet.qos === 2) this.#unreleased.add(messageId)
      if (packet.qos === 0) return
      const acknowledgement: Packet = { cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId }
      if (this.#withheld === undefined) this.#send(acknowledgement)
      else this.#withheld.push(acknowledgement)
    } else this.#responses.push(packet)
  }

  async #response<C extends Packet['cmd']>(cmd: C, messageId?: number): Promise<Extract<Packet, { cmd: C }>> {
    const find = (): number =>
      this.#responses.findIndex(packet => packet.cmd === cmd && packet.messageId === messageId)
    await this.until(() => find() >= 0, cmd.toUpperCase())
    return this.#responses.splice(find(), 1)[0] as Extract<Packet, { cmd: C }>
  }

  #send(packet: Packet): void {
    if (this.#socket.writable)
      this.#socket.write(generate(packet, { protocolVersion: this.#options.version }))
  }
}

function payloadOf({ label, bytes = label.length }: Message): Buffer {
  return Buffer.alloc(bytes, `${label} `)
}

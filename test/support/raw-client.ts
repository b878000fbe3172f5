import assert from 'node:assert/strict'
import { connect, type Socket } from 'node:net'
import {
  generate,
  parser,
  type IConnackPacket,
  type IConnectPacket,
  type IPublishPacket,
  type ISubackPacket,
  type ISubscribePacket,
  type ISubscription,
  type Packet,
  type PacketCmd,
} from 'mqtt-packet'
import { readVariable, type MqttVersion } from './raw-packet.ts'

/** A packet as parsed by mqtt-packet, with its raw bytes. */
export type Received<P extends Packet = Packet> = P & { readonly bytes: Buffer }
type PacketOf<C extends PacketCmd> = Extract<Packet, { cmd: C }>

/** How long an awaited packet or close may take before the test fails. */
const deadlineMs = 8_000

/**
 * A passive client: it sends exactly what the test specifies, valid or not, and buffers received packets until the test
 * reads them. It sends no acknowledgements or PINGREQs by itself.
 */
export class RawClient {
  readonly version: MqttVersion
  readonly #socket: Socket
  readonly #unread: Received[] = []
  #bytes = Buffer.alloc(0)
  #isClosed = false
  #fault: Error | undefined
  /** Rechecks the pending wait. Called after data arrives and when the socket closes. */
  #wake: () => void = () => {}

  private constructor(socket: Socket, version: MqttVersion) {
    this.#socket = socket
    this.version = version
    socket.setNoDelay(true)
    socket.on('data', (chunk: Buffer) => this.#onData(chunk))
    // Ignore a connection reset: the tests only check that the broker ended the connection.
    socket.on('error', () => {})
    socket.on('end', () => socket.end())
    socket.on('close', () => {
      this.#isClosed = true
      this.#wake()
    })
  }

  /** Opens a TCP connection and sends nothing. `version` says how to write and read packets. */
  static async open(port: number, version: MqttVersion): Promise<RawClient> {
    const socket = connect(port, '127.0.0.1')
    await new Promise<void>((resolve, reject) => {
      socket.once('connect', resolve)
      socket.once('error', reject)
    })
    return new RawClient(socket, version)
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /** Sends packets and bytes in one write. */
  send(...packets: readonly (Packet | Uint8Array)[]): void {
    this.#socket.write(
      Buffer.concat(
        packets.map(packet =>
          packet instanceof Uint8Array ? packet : generate(packet, { protocolVersion: this.version }),
        ),
      ),
    )
  }

  /** Sends CONNECT, with a clean start by default, and returns the CONNACK whatever its code. */
  async connect(options: Partial<IConnectPacket> & { clientId: string }): Promise<Received<IConnackPacket>> {
    this.send({
      cmd: 'connect',
      protocolId: 'MQTT',
      protocolVersion: this.version,
      clean: true,
      keepalive: 60,
      ...options,
    })
    return this.expect('connack')
  }

  /** Sends SUBSCRIBE and takes its SUBACK, leaving other packets unread. */
  async subscribe(
    subscriptions: string | readonly ISubscription[],
    options: { qos?: 0 | 1 | 2; messageId?: number; properties?: ISubscribePacket['properties'] } = {},
  ): Promise<Received<ISubackPacket>> {
    const { qos = 0, messageId = 1, properties } = options
    const list = typeof subscriptions === 'string' ? [{ topic: subscriptions, qos }] : [...subscriptions]
    this.send({ cmd: 'subscribe', messageId, subscriptions: list, ...(properties && { properties }) })
    return this.take('suback')
  }

  /** Sends PUBLISH without waiting. */
  publish(topic: string, payload: string | Buffer, options: Partial<IPublishPacket> = {}): void {
    this.send({ cmd: 'publish', topic, payload, qos: 0, dup: false, retain: false, ...options })
  }

  /** Publishes and waits for PUBACK or PUBCOMP, or at QoS 0 for the response to a following PINGREQ. */
  async publishThrough(
    topic: string,
    payload: string | Buffer,
    options: Partial<IPublishPacket> = {},
  ): Promise<void> {
    const { qos = 0, messageId = 1 } = options
    this.publish(topic, payload, { ...options, messageId })
    if (qos === 0) await this.settle()
    if (qos === 1) await this.take('puback')
    if (qos < 2) return
    await this.take('pubrec')
    this.send({ cmd: 'pubrel', messageId })
    await this.take('pubcomp')
  }

  /** Returns the oldest unread packet, waiting if necessary, and asserts that its type is `cmd`. */
  async expect<C extends PacketCmd>(cmd: C): Promise<Received<PacketOf<C>>> {
    const packet = await this.#await(() => this.#unread.shift(), cmd)
    assert.equal(packet.cmd, cmd, `expected ${cmd}, got ${JSON.stringify(packet)}`)
    return packet as Received<PacketOf<C>>
  }

  /** Waits for the first packet of this type. Earlier packets stay unread. */
  async take<C extends PacketCmd>(cmd: C): Promise<Received<PacketOf<C>>> {
    const find = (): Received | undefined => {
      const index = this.#unread.findIndex(packet => packet.cmd === cmd)
      return index < 0 ? undefined : this.#unread.splice(index, 1)[0]
    }
    return (await this.#await(find, cmd)) as Received<PacketOf<C>>
  }

  /** Sends PINGREQ and waits for PINGRESP. Earlier packets stay unread. */
  async settle(): Promise<void> {
    this.send({ cmd: 'pingreq' })
    await this.take('pingresp')
  }

  /** Sends PINGREQ, waits for PINGRESP, and returns all unread packets. */
  async drain(): Promise<Received[]> {
    await this.settle()
    return this.#unread.splice(0)
  }

  /** Like `drain`, but expects only PUBLISH packets and returns their payloads as text. */
  async drainPayloads(): Promise<string[]> {
    return (await this.drain()).map(packet => {
      assert.equal(packet.cmd, 'publish')
      return String((packet as IPublishPacket).payload)
    })
  }

  /** Waits until the broker closes the connection, and returns the unread packets. */
  async closed(): Promise<Received[]> {
    await this.#await(() => (this.#isClosed ? true : undefined), 'the connection to be closed')
    return this.#unread.splice(0)
  }

  /** Sends DISCONNECT and waits for the close. `reasonCode` applies to MQTT 5 only. */
  async disconnect(reasonCode = 0): Promise<void> {
    this.send({ cmd: 'disconnect', reasonCode })
    await this.closed()
  }

  /** Ends the connection without DISCONNECT. */
  async drop(): Promise<void> {
    this.#socket.destroy()
    await this.#await(() => (this.#isClosed ? true : undefined), 'our own close')
  }

  async #await<T>(poll: () => T | undefined, what: string): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#wake = () => {}
        reject(new Error(`waited ${deadlineMs} ms for ${what}; unread: ${JSON.stringify(this.#unread)}`))
      }, deadlineMs)
      this.#wake = () => {
        const result = poll()
        if (result === undefined && this.#fault === undefined && !this.#isClosed) return
        clearTimeout(timer)
        this.#wake = () => {}
        if (result !== undefined) resolve(result)
        else
          reject(
            this.#fault ??
              new Error(`closed while waiting for ${what}; unread: ${JSON.stringify(this.#unread)}`),
          )
      }
      this.#wake()
    })
  }

  #onData(chunk: Buffer): void {
    this.#bytes = Buffer.concat([this.#bytes, chunk])
    for (let size = packetSize(this.#bytes); size !== undefined; size = packetSize(this.#bytes)) {
      const bytes = this.#bytes.subarray(0, size)
      this.#bytes = this.#bytes.subarray(size)
      const packetParser = parser({ protocolVersion: this.version })
      packetParser.on('packet', packet => this.#unread.push(Object.assign(packet, { bytes })))
      packetParser.on('error', (error: Error) => {
        this.#fault = new Error(`the broker sent ${bytes.toString('hex')}: ${error.message}`)
      })
      packetParser.parse(bytes)
    }
    this.#wake()
  }
}

/** Returns the size of the first packet, or undefined while it is incomplete. */
function packetSize(bytes: Buffer): number | undefined {
  const isLengthComplete = bytes.subarray(1, 5).some(byte => byte < 0x80)
  if (!isLengthComplete) return undefined
  const { value, next } = readVariable(bytes, 1)
  return bytes.length >= next + value ? next + value : undefined
}

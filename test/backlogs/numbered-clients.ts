/** MQTT 5 clients for backlogs of millions of messages. Each payload begins with a number, so that no client remembers single messages. */
import type { Packet } from 'mqtt-packet'
import { PacketSocket } from '../durability/packet-socket.ts'
import { until } from '../support/polling.ts'

const WINDOW = 500
const PUBLISH_INTERVAL_MS = 10
const PING_INTERVAL_MS = 50

interface SessionOptions {
  readonly isClean?: boolean
  readonly expirySeconds?: number
}

/** Connects, and retries for as long as the node refuses the client. */
async function connect(
  target: string,
  clientId: string,
  { isClean = false, expirySeconds = 86_400 }: SessionOptions,
  onPacket: (packet: Packet, socket: PacketSocket) => void,
): Promise<{ socket: PacketSocket; isPresent: boolean }> {
  const attempt = Promise.withResolvers<{ isPresent: boolean } | undefined>()
  const socket: PacketSocket = new PacketSocket(
    target,
    5,
    packet => {
      if (packet.cmd !== 'connack') onPacket(packet, socket)
      else attempt.resolve(packet.reasonCode === 0 ? { isPresent: packet.sessionPresent } : undefined)
    },
    () => attempt.resolve(undefined),
  )
  const properties = { sessionExpiryInterval: expirySeconds, receiveMaximum: WINDOW }
  socket.send({ cmd: 'connect', protocolVersion: 5, clientId, clean: isClean, keepalive: 0, properties })
  const accepted = await attempt.promise
  if (accepted !== undefined) return { socket, ...accepted }
  socket.drop()
  await new Promise(resolve => setTimeout(resolve, 500))
  return connect(target, clientId, { isClean, expirySeconds }, onPacket)
}

/** Publishes the numbers from `first` to before `end` at QoS 1. Rejects if one is refused, or if the connection closes. */
export async function publishNumbers(
  target: string,
  topic: string,
  [first, end]: readonly [number, number],
  payloadBytes = 16,
): Promise<void> {
  let [sent, acknowledged, refusal] = [first, first, 0]
  const send = (socket: PacketSocket): void => {
    const packets: Packet[] = []
    for (; sent < Math.min(end, acknowledged + WINDOW); sent++) {
      const payload = String(sent).padEnd(payloadBytes)
      const messageId = 1 + (sent % 65_535)
      packets.push({ cmd: 'publish', topic, payload, messageId, qos: 1, dup: false, retain: false })
    }
    socket.send(...packets)
  }
  const options = { isClean: true, expirySeconds: 0 }
  const { socket } = await connect(target, 'publisher', options, (packet, socket) => {
    if (packet.cmd !== 'puback') return
    refusal ||= (packet.reasonCode ?? 0) >= 0x80 ? packet.reasonCode! : 0
    if (sent - ++acknowledged <= WINDOW / 2) send(socket)
  })
  send(socket)
  const isOver = (): boolean => acknowledged === end || refusal !== 0 || socket.isClosed
  // Each wait is for some progress, because the whole may take longer than one wait is allowed to.
  for (let before = acknowledged; !isOver(); before = acknowledged)
    await until(() => isOver() || acknowledged > before, `message ${before} is acknowledged`)
  if (acknowledged < end || refusal !== 0)
    throw new Error(`publishing ended at message ${acknowledged}, with the reason code ${refusal}`)
  socket.drop()
}

/** Publishes increasing numbers at QoS 1, and continues on each new connection with the first one that was not acknowledged. */
export class NumberedPublisher {
  /** All numbers below this one are acknowledged. */
  acknowledged = 0
  readonly #topic: string
  readonly #padding: Buffer
  #longestWaitMs = 0
  #socket: PacketSocket | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(topic: string, padding: Buffer) {
    this.#topic = topic
    this.#padding = padding
  }

  /** Publishes until `stop` or a refusal: one message per interval, or as fast as they are acknowledged. */
  async start(target: string, { isPaced = true } = {}): Promise<void> {
    const sentAtMs: number[] = []
    const options = { isClean: true, expirySeconds: 0 }
    const { socket } = await connect(target, this.#topic, options, (packet, socket) => {
      if (packet.cmd !== 'puback' || socket.isClosed) return
      if ((packet.reasonCode ?? 0) >= 0x80) return this.stop()
      this.acknowledged++
      this.#longestWaitMs = Math.max(this.#longestWaitMs, performance.now() - sentAtMs.shift()!)
    })
    const send = (): void => {
      const number = this.acknowledged + sentAtMs.length
      const payload = Buffer.concat([Buffer.from(String(number).padEnd(16)), this.#padding])
      const header = { topic: this.#topic, messageId: 1 + (number % 65_535), dup: false, retain: false }
      socket.send({ cmd: 'publish', ...header, payload, qos: 1 })
      sentAtMs.push(performance.now())
    }
    this.#socket = socket
    this.#timer = setInterval(() => {
      const count = Math.min(isPaced ? 1 : WINDOW, WINDOW - sentAtMs.length)
      for (let i = 0; i < count; i++) send()
    }, PUBLISH_INTERVAL_MS)
  }

  stop(): void {
    clearInterval(this.#timer)
    this.#socket?.drop()
  }

  /** Returns the longest wait for a PUBACK since the last call. */
  takeLongestWaitMs(): number {
    const longestMs = this.#longestWaitMs
    this.#longestWaitMs = 0
    return longestMs
  }
}

/** A subscriber with a persistent session. */
export class NumberedSubscriber {
  /** The count of distinct numbers that have arrived. */
  count = 0
  /** The highest number so far, and how many first arrivals were below it. */
  highest = -1
  lateCount = 0
  readonly #clientId: string
  readonly #seen: Uint8Array
  #socket: PacketSocket | undefined
  #isSubscribed = false

  /** All numbers are below `end`. */
  constructor(clientId: string, end: number) {
    this.#clientId = clientId
    this.#seen = new Uint8Array(end)
  }

  /** Resolves to Session Present. Unless `consumes` is set, messages are ignored and stay in the session. */
  async connect(target: string, options: SessionOptions & { consumes?: boolean } = {}): Promise<boolean> {
    this.leave()
    let acknowledgements: Packet[] = []
    const { socket, isPresent } = await connect(target, this.#clientId, options, (packet, socket) => {
      if (packet.cmd === 'suback') this.#isSubscribed = packet.granted[0] === 1
      if (packet.cmd !== 'publish' || options.consumes !== true) return
      this.#take(parseInt(packet.payload.toString('latin1', 0, 16)))
      if (acknowledgements.push({ cmd: 'puback', messageId: packet.messageId! }) > 1) return
      setImmediate(() => {
        socket.send(...acknowledgements)
        acknowledgements = []
      })
    })
    this.#socket = socket
    return isPresent
  }

  async subscribe(topic: string): Promise<void> {
    this.#isSubscribed = false
    this.#socket?.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] })
    await until(() => this.#isSubscribed, `${this.#clientId} has subscribed`)
  }

  leave(): void {
    this.#socket?.drop()
  }

  /** Resolves once `count` numbers have arrived. Rejects if none arrives for ten minutes, or if the connection closes. */
  async received(count: number): Promise<void> {
    const isClosed = (): boolean => this.#socket?.isClosed !== false
    for (let before = this.count; this.count < count; before = this.count) {
      if (isClosed()) throw new Error(`${this.#clientId} was disconnected after ${before} messages`)
      await until(() => this.count > before || isClosed(), `${this.#clientId} has over ${before} messages`)
    }
  }

  /** Like `received`, for all numbers below `end`, whichever others arrive too. */
  async receivedBelow(end: number): Promise<void> {
    await this.received(end)
    await until(
      () => !this.#seen.subarray(0, end).includes(0),
      `${this.#clientId} has all numbers below ${end}`,
    )
  }

  #take(number: number): void {
    if (this.#seen[number] === 1) return
    this.#seen[number] = 1
    this.count++
    if (number < this.highest) this.lateCount++
    else this.highest = number
  }
}

/** A client that only pings. It reconnects whenever its node has gone away. */
export class Bystander {
  /** The longest wait for a PINGRESP since this was last reset. */
  longestMs = 0
  readonly #timer: NodeJS.Timeout
  #socket: PacketSocket | undefined
  #sentAtMs: number | undefined

  constructor(target: string, clientId: string) {
    const onPacket = ({ cmd }: Packet): void => {
      if (cmd === 'pingresp') this.longestMs = Math.max(this.longestMs, performance.now() - this.#sentAtMs!)
      this.#sentAtMs = undefined
    }
    this.#timer = setInterval(() => {
      if (this.#socket?.isClosed !== false) {
        this.#socket = new PacketSocket(target, 5, onPacket, () => undefined)
        this.#socket.send({ cmd: 'connect', protocolVersion: 5, clientId, clean: true, keepalive: 0 })
      } else if (this.#sentAtMs === undefined) this.#socket.send({ cmd: 'pingreq' })
      else return
      this.#sentAtMs = performance.now()
    }, PING_INTERVAL_MS)
  }

  stop(): void {
    clearInterval(this.#timer)
    this.#socket?.drop()
  }
}

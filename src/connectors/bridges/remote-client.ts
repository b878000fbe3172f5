/**
 * A client of another broker, for MQTT 3.1.1 and 5. One instance is one connection: it never reconnects or retransmits. It publishes at
 * QoS 0 and 1. An inherited session may deliver QoS 2, which is received at least once.
 *
 * Invariants: messages are written in call order; PUBACKs are read while incoming messages wait for their acknowledgement, unless
 * reading is paused; every `publish` is settled exactly once; pending ones are settled before `onLost`.
 */
import {
  parser,
  type IConnackPacket,
  type IConnectPacket,
  type ISubscription,
  type Packet,
  generate,
} from 'mqtt-packet'
import { printable } from '../../../core/logging/printable.ts'
import { oncePerTurn } from '../../../core/once-per-turn.ts'
import type { RemoteStream } from '../../../core/ports/bridges.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { Publication } from '../../../core/publication.ts'
import { PauseDetector } from '../../../core/pause-detector.ts'
import { BufferPool } from '../../mqtt/connection/buffer-pool.ts'
import { OUTPUT_CHUNK_BYTES, OutputBuffer } from '../../mqtt/connection/output-buffer.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import { acknowledgementBytes, writeAcknowledgement } from '../../mqtt/wire/acknowledgement-codec.ts'
import { PacketFramer, type SinkAction } from '../../mqtt/wire/packet-framer.ts'
import { ANY_PACKET_BYTES, packetType } from '../../mqtt/wire/packet-types.ts'
import { prefixedEnd, uint16 } from '../../mqtt/wire/properties.ts'
import { PublishDecoder } from '../../mqtt/wire/publish-decoder.ts'
import { PublishEncoder } from '../../mqtt/wire/publish-encoder.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { RemoteError } from './remote-error.ts'
import { responseProgress } from './response-progress.ts'
import { OrderedInflightTable } from '../../mqtt/session/inflight-table.ts'

const PACKET_ID_MAX = 0xffff
const CHECK_INTERVAL_MS = 500
/** Publishing pauses while the socket has at least this many unsent bytes. */
const UNSENT_BYTES_MAX = 1024 * 1024
/**
 * A backlog waits until this share of the in-flight window is free. Refilling after every PUBACK would degrade into many small writes,
 * which cost both sides CPU time (silly window syndrome).
 */
const REFILL_SHARE = 1 / 16
const REASON_LENGTH_MAX = 300

export interface RemoteOptions {
  readonly version: 4 | 5
  readonly clientId: string
  readonly username?: string | undefined
  readonly password?: string | undefined
  readonly keepAliveSeconds: number
  /** 0 requests a clean session. */
  readonly sessionExpirySeconds: number
  /** Sets Mosquitto's bridge flag, which gives MQTT 3.1.1 subscriptions No Local and Retain As Published. */
  readonly isBridge?: boolean
  /** Maximum number of unacknowledged outgoing QoS 1 messages; CONNACK may lower it. In MQTT 5 it is also sent as Receive Maximum. */
  readonly inflightMax: number
  /** Maximum size of an outgoing PUBLISH. CONNACK may lower it. */
  readonly packetBytesMax?: number | undefined
  /** The connection is closed if a response is outstanding and no bytes move for this long, unless reading is paused. */
  readonly timeoutMs: number
  readonly userProperties?: Record<string, string>
  /** With a will, `close` sends no DISCONNECT, so that the remote broker publishes the will however the connection ends. */
  readonly will?: IConnectPacket['will'] | undefined
}

/** Sends PUBACK or PUBREC. Only MQTT 5 can carry a reason code. */
export type Acknowledge = (reasonCode?: number) => void

export interface RemoteListener {
  /** The message's `expiresAtMs` is a `Clock.now` time. Messages must be acknowledged in order of arrival. */
  onMessage(message: Publication, acknowledge: Acknowledge): void
  /** Called instead of `onMessage` for a PUBLISH whose content is invalid. Without it, such a message is acknowledged and ignored. */
  onMalformed?(detail: string, acknowledge: () => void): void
  /** Called at most once, when an established connection ends other than by `close`. */
  onLost(error: RemoteError): void
}

/** A message to send. Its `expiresAtMs` is a `Clock.now` time. */
export interface OutgoingMessage extends Publication {
  /** Receives PUBACK's reason code, 0x95 Packet too large, or the error that ended the connection. A QoS 0 message gets 0 once buffered. */
  settle(result: number | RemoteError, isUnacknowledged?: boolean): void
}

export class RemoteClient {
  readonly #connack = Promise.withResolvers<NonNullable<IConnackPacket['properties']>>()
  /** Resolves with the properties of CONNACK; rejects with a `RemoteError`. */
  readonly connected = this.#connack.promise
  /** Session Present in CONNACK. */
  isSessionPresent = false
  readonly #stream: RemoteStream
  readonly #clock: Clock
  readonly #options: RemoteOptions
  readonly #listener: RemoteListener
  readonly #framer = new PacketFramer(ANY_PACKET_BYTES, true)
  readonly #decoder = new PublishDecoder(Infinity)
  readonly #encoder = new PublishEncoder()
  readonly #output = new OutputBuffer(new BufferPool())
  readonly #parser: ReturnType<typeof parser>
  readonly #processPauses: PauseDetector
  readonly #timer: Timer
  /** The negotiated limits; undefined until CONNACK. */
  #limits: { inflightMax: number; packetBytesMax: number; qosMax: number; canRetain: boolean } | undefined
  #keepAliveMs: number
  readonly #inflight = new OrderedInflightTable<OutgoingMessage>()
  #lastPacketId = 0
  /** Messages that wait for the in-flight window, from index `#queueStart` on. */
  #queue: OutgoingMessage[] = []
  #queueStart = 0
  /** Pending SUBSCRIBE and UNSUBSCRIBE packets, by packet identifier. */
  readonly #requests = new Map<number, PromiseWithResolvers<readonly number[]>>()
  /** For each unanswered PINGREQ, the callbacks of `afterRoundTrip` that its PINGRESP completes. */
  readonly #pings: (() => void)[][] = []
  #awaitingPing: (() => void)[] = []
  readonly #flushSoon: () => void
  #isPaused = false
  #sentAtMs = 0
  #receivedAtMs: number
  /** Start of the current wait for a response. */
  #awaitingSinceMs: number | undefined
  #error: RemoteError | undefined
  #receivedBytes = 0
  #packetCount = 0
  /** The stream's progress at the latest liveness check. */
  #checkedProgress: number | undefined
  /** Changes while a transfer delays the oldest outstanding response. */
  readonly progress = responseProgress({
    traffic: () => this.#stream.progress?.() ?? this.#receivedBytes,
    oldest: () => this.#inflight.oldest ?? this.#requests.values().next().value,
    packetCount: () => this.#packetCount,
    afterRoundTrip: done => this.afterRoundTrip(done),
  })

  constructor(stream: RemoteStream, clock: Clock, options: RemoteOptions, listener: RemoteListener) {
    this.#stream = stream
    this.#clock = clock
    this.#flushSoon = oncePerTurn(clock, () => this.#flush())
    this.#options = options
    this.#listener = listener
    this.#keepAliveMs = options.keepAliveSeconds * 1000
    this.#awaitingSinceMs = this.#receivedAtMs = clock.now()
    this.#parser = parser({ protocolVersion: options.version })
    this.#parser.on('packet', packet => this.#onControlPacket(packet))
    this.#parser.on('error', (error: Error) => this.#violation(error.message))
    this.#processPauses = new PauseDetector(clock, CHECK_INTERVAL_MS)
    this.#timer = clock.repeat(CHECK_INTERVAL_MS, () => this.#checkLiveness())
    stream.listen({
      onData: chunk => this.#onData(chunk),
      onDrain: () => this.#flush(),
      onClose: error => this.#lose(RemoteError.closed(error)),
    })
    const { version, clientId, username, password, sessionExpirySeconds, userProperties } = options
    const properties = {
      sessionExpiryInterval: sessionExpirySeconds,
      receiveMaximum: options.inflightMax,
      ...(userProperties && { userProperties }),
    }
    this.#send({
      cmd: 'connect',
      protocolVersion: version,
      clientId,
      keepalive: options.keepAliveSeconds,
      clean: sessionExpirySeconds === 0,
      // The types of mqtt-packet lack this option.
      ...(version === 4 && options.isBridge === true && { bridgeMode: true }),
      ...(username !== undefined && { username }),
      ...(password !== undefined && { password: Buffer.from(password) }),
      ...(version === 5 && { properties }),
      ...(options.will && { will: options.will }),
    })
  }

  /** Maximum number of unacknowledged outgoing messages, as negotiated; 0 before CONNACK. */
  get inflightMax(): number {
    return this.#limits?.inflightMax ?? 0
  }

  /** Maximum size of an outgoing PUBLISH, as negotiated; 0 before CONNACK. */
  get packetBytesMax(): number {
    return this.#limits?.packetBytesMax ?? 0
  }

  /** Retain Available in CONNACK. */
  get canRetain(): boolean {
    return this.#limits?.canRetain === true
  }

  get isClosed(): boolean {
    return this.#error !== undefined
  }

  /**
   * Queues a message. QoS and the retain flag are lowered to what the remote broker supports. A message above the packet size limit is
   * not sent, and is settled with 0x95 Packet too large.
   */
  publish(message: OutgoingMessage): void {
    if (this.#error !== undefined) return message.settle(this.#error)
    this.#queue.push(message)
    this.#flushSoon()
  }

  /** Resolves with the reason codes of SUBACK. */
  subscribe(subscriptions: ISubscription[]): Promise<readonly number[]> {
    return this.#request({ cmd: 'subscribe', subscriptions })
  }

  async unsubscribe(filter: string): Promise<void> {
    await this.#request({ cmd: 'unsubscribe', unsubscriptions: [filter] })
  }

  /** Calls `done` once the remote broker has read everything written so far; never, if the connection ends first. */
  afterRoundTrip(done: () => void): void {
    this.#awaitingPing.push(done)
    this.#flushSoon()
  }

  /** Pauses or resumes reading. The response timeout does not apply while reading is paused. */
  setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return
    this.#isPaused = isPaused
    this.#awaitingSinceMs = undefined
    if (isPaused) this.#stream.pause()
    else this.#stream.resume()
  }

  close(): void {
    if (this.#error !== undefined) return
    // Discard buffered output: it must not reach the remote broker after the next connection has sent newer messages.
    if (this.#stream.pendingBytes > 0 || this.#limits === undefined) this.#stream.destroy()
    else {
      // Send the pending acknowledgements, so that their messages are not delivered again.
      this.#write()
      if (this.#options.will === undefined)
        this.#stream.write(generate({ cmd: 'disconnect' }, { protocolVersion: this.#options.version }))
      this.#stream.end()
    }
    this.#fail(new RemoteError('the connection was closed locally'))
  }

  #request(packet: Packet): Promise<readonly number[]> {
    if (this.#error !== undefined) return Promise.reject(this.#error)
    const response = Promise.withResolvers<readonly number[]>()
    const messageId = this.#nextPacketId()
    this.#requests.set(messageId, response)
    this.#send({ ...packet, messageId })
    return response.promise
  }

  #onData(chunk: Uint8Array): void {
    this.#receivedAtMs = this.#clock.now()
    this.#receivedBytes += chunk.length
    this.#awaitingSinceMs = undefined
    const fault = this.#framer.feed(chunk, { onPacket: this.#onPacket })
    if (fault !== undefined) this.#violation(fault.detail)
    this.#flush()
  }

  readonly #onPacket = (bytes: Uint8Array, start: number, bodyStart: number, end: number): SinkAction => {
    if (this.#error !== undefined) return 'closed'
    this.#packetCount++
    const type = (bytes[start] as number) >> 4
    if (this.#limits === undefined && type !== packetType.connack) this.#violation('expected CONNACK')
    else if (type === packetType.publish) this.#onPublish(bytes, start, bodyStart, end)
    else if (type !== packetType.puback) this.#parser.parse(asBuffer(bytes.subarray(start, end)))
    else if (end - bodyStart < 2) this.#violation('PUBACK is truncated')
    else {
      const packetId = uint16(bytes, bodyStart)
      const message = this.#inflight.get(packetId)
      this.#inflight.delete(packetId)
      message?.settle(end - bodyStart > 2 ? (bytes[bodyStart + 2] as number) : reason.success)
    }
    return 'continue'
  }

  #onPublish(bytes: Uint8Array, start: number, bodyStart: number, end: number): void {
    const decoder = this.#decoder
    const fault = decoder.decode(bytes, start, bodyStart, end, this.#options.version)
    if (fault !== undefined) return this.#onMalformed(bytes, start, bodyStart, end, fault.detail)
    const { topic, payload, qos, retain, properties, packetId, messageExpirySeconds } = decoder
    const expiresAtMs =
      messageExpirySeconds === undefined ? undefined : this.#receivedAtMs + messageExpirySeconds * 1000
    this.#listener.onMessage(
      { topic, payload, qos: qos === 0 ? 0 : 1, retain, properties, expiresAtMs, publisher: '' },
      reasonCode => this.#acknowledge(qos, packetId, reasonCode),
    )
  }

  /** Brokers pass on content that they did not validate. Disconnecting would only make the broker send the message again. */
  #onMalformed(bytes: Uint8Array, start: number, bodyStart: number, end: number, detail: string): void {
    const qos = ((bytes[start] as number) >> 1) & 3
    const topicEnd = prefixedEnd(bytes, bodyStart, end)
    if (qos === 3 || topicEnd === -1 || (qos > 0 && topicEnd + 2 > end)) return this.#violation(detail)
    const packetId = qos === 0 ? 0 : uint16(bytes, topicEnd)
    const acknowledge = (): void => this.#acknowledge(qos, packetId)
    if (this.#listener.onMalformed === undefined) return acknowledge()
    const topic = asBuffer(bytes).toString('utf8', bodyStart + 2, topicEnd)
    this.#listener.onMalformed(`${printable(topic, REASON_LENGTH_MAX)}: ${detail}`, acknowledge)
  }

  #acknowledge(qos: number, packetId: number, reasonCode: number = reason.success): void {
    if (packetId === 0 || this.#error !== undefined) return
    const type = qos === 1 ? packetType.puback : packetType.pubrec
    const at = this.#output.length
    const { version } = this.#options
    const buffer = this.#output.reserve(acknowledgementBytes(version, reasonCode))
    writeAcknowledgement(buffer, at, version, type, packetId, reasonCode)
    this.#flushSoon()
  }

  #onControlPacket(packet: Packet): void {
    const { messageId = 0 } = packet
    if (packet.cmd === 'connack' && this.#limits === undefined) this.#onConnack(packet)
    else if (packet.cmd === 'pingresp') this.#pings.shift()?.forEach(done => done())
    else if (packet.cmd === 'pubrel') this.#send({ cmd: 'pubcomp', messageId })
    else if (packet.cmd === 'disconnect')
      this.#lose(RemoteError.disconnected(packet.reasonCode ?? 0, reasonStringOf(packet)))
    else if (packet.cmd === 'suback' || packet.cmd === 'unsuback') {
      this.#requests.get(messageId)?.resolve(packet.granted as number[])
      this.#requests.delete(messageId)
    } else this.#violation(`unexpected ${packet.cmd.toUpperCase()}`)
  }

  #onConnack(packet: IConnackPacket): void {
    const { reasonCode = packet.returnCode ?? 0, properties = {} } = packet
    if (reasonCode !== 0) return this.#lose(RemoteError.refused(reasonCode, reasonStringOf(packet)))
    const { inflightMax, packetBytesMax = ANY_PACKET_BYTES } = this.#options
    this.#limits = {
      inflightMax: Math.min(inflightMax, properties.receiveMaximum || PACKET_ID_MAX),
      packetBytesMax: Math.min(packetBytesMax, properties.maximumPacketSize || Infinity),
      qosMax: properties.maximumQoS === 0 ? 0 : 1,
      canRetain: properties.retainAvailable !== false,
    }
    if (properties.serverKeepAlive) this.#keepAliveMs = properties.serverKeepAlive * 1000
    this.isSessionPresent = packet.sessionPresent
    this.#connack.resolve(properties)
  }

  #flush(): void {
    const limits = this.#limits
    if (limits === undefined || this.#error !== undefined) return
    if (this.#awaitingPing.length > 0 && this.#pings.length === 0) this.#ping()
    const { version } = this.#options
    const nowMs = this.#clock.now()
    const slotsNeeded = Math.min(
      this.#queue.length - this.#queueStart,
      Math.floor(limits.inflightMax * REFILL_SHARE),
    )
    if (limits.inflightMax - this.#inflight.size < slotsNeeded) return this.#write()
    while (this.#inflight.size < limits.inflightMax && this.#stream.pendingBytes < UNSENT_BYTES_MAX) {
      const message = this.#queue[this.#queueStart]
      if (message === undefined) break
      this.#queueStart++
      const qos = message.qos === 0 || limits.qosMax === 0 ? 0 : 1
      const byteCount = this.#encoder.measure(message, version, qos)
      if (byteCount > limits.packetBytesMax) {
        message.settle(reason.packetTooLarge)
        continue
      }
      const at = this.#output.length
      const buffer = this.#output.reserve(byteCount)
      const retain = message.retain && limits.canRetain
      const packetIdAt = this.#encoder.write(buffer, at, message, version, qos, retain, nowMs)
      if (qos === 0) message.settle(reason.success, true)
      else {
        buffer.writeUInt16BE(this.#nextPacketId(), packetIdAt)
        this.#inflight.set(this.#lastPacketId, message)
      }
      if (this.#output.length >= OUTPUT_CHUNK_BYTES) this.#write()
    }
    this.#write()
    // Sent entries are removed only once they exceed half of the array, because `shift` would copy a long queue for every message.
    if (this.#queueStart * 2 <= this.#queue.length) return
    this.#queue = this.#queue.slice(this.#queueStart)
    this.#queueStart = 0
  }

  #nextPacketId(): number {
    do this.#lastPacketId = (this.#lastPacketId % PACKET_ID_MAX) + 1
    while (this.#inflight.get(this.#lastPacketId) !== undefined || this.#requests.has(this.#lastPacketId))
    return this.#lastPacketId
  }

  #ping(): void {
    this.#pings.push(this.#awaitingPing)
    this.#awaitingPing = []
    this.#send({ cmd: 'pingreq' })
  }

  #send(packet: Packet): void {
    this.#output.append(generate(packet, { protocolVersion: this.#options.version }))
    this.#write()
  }

  #write(): void {
    if (this.#output.length === 0) return
    this.#sentAtMs = this.#clock.now()
    this.#output.flushTo(this.#stream)
  }

  /**
   * Enforces the response timeout, and pings if either direction is idle. Outgoing traffic alone does not show that the connection is
   * alive, because writes succeed on a half-open socket.
   */
  #checkLiveness(): void {
    this.#processPauses.tick()
    const nowMs = this.#clock.now()
    const isIdleSince = (ms: number): boolean => nowMs - ms >= this.#keepAliveMs - CHECK_INTERVAL_MS
    const isPingDue =
      isIdleSince(this.#sentAtMs) || (this.#pings.length === 0 && isIdleSince(this.#receivedAtMs))
    if (isPingDue && this.#limits !== undefined) this.#ping()
    const isAwaiting =
      this.#limits === undefined || this.#pings.length + this.#inflight.size + this.#requests.size > 0
    if (!isAwaiting || this.#isPaused) return
    const { timeoutMs } = this.#options
    const before = this.#checkedProgress
    this.#checkedProgress = this.#stream.progress?.()
    // The wait starts again at the next check, so that the sender's timeout, which isolates poison messages, comes first.
    if (this.#checkedProgress !== before) this.#awaitingSinceMs = undefined
    else if (this.#processPauses.isTimedOut(nowMs - (this.#awaitingSinceMs ??= nowMs), timeoutMs))
      this.#lose(new RemoteError(`the remote broker has not responded for ${timeoutMs} ms`))
  }

  #violation(detail: string): void {
    this.#lose(new RemoteError(`the remote end violates MQTT (${detail}); check the URL and protocolVersion`))
  }

  #lose(error: RemoteError): void {
    if (this.#error !== undefined) return
    this.#fail(error)
    this.#stream.destroy()
    if (this.#limits !== undefined) this.#listener.onLost(error)
  }

  #fail(error: RemoteError): void {
    this.#error = error
    this.#timer.cancel()
    this.#output.discard()
    this.#connack.reject(error)
    for (const request of this.#requests.values()) request.reject(error)
    for (const message of this.#inflight.values()) message.settle(error)
    this.#inflight.clear()
    const unsent = new RemoteError(error.message)
    for (const message of this.#queue.splice(0).slice(this.#queueStart)) message.settle(unsent)
  }
}

function reasonStringOf({ properties }: { properties?: { reasonString?: string } }): string | undefined {
  // mqtt-packet returns an array for a repeated property.
  return properties?.reasonString && printable([properties.reasonString].flat().join(' '), REASON_LENGTH_MAX)
}

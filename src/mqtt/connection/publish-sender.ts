/**
 * Writes PUBLISH and PUBREL packets to one connection's output, respecting the client's protocol version, maximum
 * packet size and topic aliases, and the limit on buffered output.
 *
 * It makes no session decisions. Invariant: a topic alias maps to one topic for the lifetime of the connection.
 */
import { limits } from '../../../core/limits.ts'
import type { PlainPacket, Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { packetIdOf, type QueuedMessage } from '../session/delivery-queue.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { ProtocolVersion } from '../wire/packet-types.ts'
import { NO_EXTRAS, type EncodedPublish, type PublishExtras } from '../wire/publish-encoder.ts'
import type {
  AttachedConnection,
  IdentifiedCopy,
  Qos0Outcome,
  SessionClient,
} from '../session/session-client.ts'
import { mayCopyRun } from './output-buffer.ts'
import { isWorthSharing, lastingPayload } from './payload-sharing.ts'

/** The negotiated limits on PUBLISH packets sent to the client. */
export interface SendingTerms {
  /** Maximum number of QoS 1 and 2 messages in flight. */
  readonly inflightMax: number
  /** Highest topic alias that the client accepts; 0 disables aliases. */
  readonly topicAliasMax: number
}

/** The connection as seen by `PublishSender`. */
export interface PacketOutput extends Required<AttachedConnection> {
  readonly pendingRetained: SessionClient['pendingRetained']
  readonly version: ProtocolVersion
  readonly packetBytesMax: number
  /** Reserves `byteCount` bytes at `outputLength` and returns the buffer. */
  reserve(byteCount: number): Buffer
  readonly outputLength: number
  /** Appends [start, end) of `source`, possibly without copying it. The bytes must not change. */
  appendRun(source: Uint8Array, start: number, end: number): void
  /** Sends the output so far, followed by `payload`, which is not copied and must not change. For `isGuarded`, see `written`. */
  sendShared(payload: Uint8Array, isGuarded: boolean): void
  /** Number of bytes written to the stream that have not reached the operating system. */
  readonly pendingBytes: number
  /** Called once the reserved bytes are filled. `isGuarded` marks output that a suspended node must not send. */
  written(isGuarded: boolean): void
  /** Sends PUBREL. For a journaled session it first waits until everything appended so far is committed. */
  sendRelease(packetId: number, reasonCode: number): void
  /** Resumes sending the session's queued messages after the journal's next commit. */
  awaitStore(): void
  /** Records that a QoS 0 message was dropped for this client. */
  noteDropped(detail: string): void
  takeOver(detail: string): void
}

type SenderServices = Pick<MqttServices, 'timeline' | 'encoder' | 'ownership' | 'stats' | 'windows'>
type Delivery = Pick<QueuedMessage, 'position' | 'qos' | 'retain' | 'duplicate' | 'subscriptionIdentifiers'>

export class PublishSender implements SessionClient {
  liveTopics: SessionClient['liveTopics']
  waitingQos0: SessionClient['waitingQos0']
  queuedWrites: SessionClient['queuedWrites']
  replayedBytes = 0
  replayedQos2At: number | undefined
  isStalled = false
  readonly connection: PacketOutput
  readonly #services: SenderServices
  readonly inflightMax: number
  readonly topicAliasMax: number
  /**
   * The stream's pending bytes, sampled only on drain and while the connection's output is empty, because sampling per packet is expensive.
   */
  #pendingBytes = 0
  /** Whether the node may acknowledge. A true value is reused while output is pending; the connection checks again before it flushes. */
  #mayAct = false
  /** Aliases by topic, assigned in order of first use. */
  #aliases: Map<string, number> | undefined

  constructor(
    { inflightMax, topicAliasMax }: SendingTerms,
    connection: PacketOutput,
    services: SenderServices,
  ) {
    this.inflightMax = inflightMax
    this.topicAliasMax = topicAliasMax
    this.connection = connection
    this.#services = services
  }

  get standardWindow(): number {
    return Math.min(this.inflightMax, this.#services.windows.standard)
  }

  get pendingRetained(): SessionClient['pendingRetained'] {
    return this.connection.pendingRetained
  }

  /** False: QoS 1 is sent before the journal commit, since MQTT allows the out-of-order duplicates that a crash causes [MQTT-4.6.0-6]. */
  get requiresCommit(): boolean {
    return false
  }

  get unreadBytes(): number {
    if (this.connection.outputLength === 0) this.#pendingBytes = this.connection.pendingBytes
    return this.#pendingBytes
  }

  #isCongested(): boolean {
    return this.connection.outputLength + this.unreadBytes > limits.clientOutputBytesMax + this.replayedBytes
  }

  /**
   * Called when the stream drains. Resamples even if output is buffered: a stale sample would stall queued messages, as no drain may
   * follow.
   */
  drained(): void {
    this.replayedBytes = 0
    this.#pendingBytes = this.connection.pendingBytes
  }

  /** Called when a suspended node withholds the output. Further QoS 1 and 2 messages wait in the session. */
  heldBack(): void {
    this.#mayAct = false
  }

  canSendAcknowledged(): boolean {
    if (!this.#mayAct || this.connection.outputLength === 0)
      this.#mayAct = this.#services.ownership.mayAcknowledge()
    return this.#mayAct && !this.#isCongested()
  }

  sendUnacknowledged(publication: Publication, retain: boolean, options: IdentifiedCopy): Qos0Outcome {
    if (this.#isCongested()) {
      this.connection.noteDropped('the client reads too slowly: QoS 0 messages are dropped')
      return 'too-slow'
    }
    const { packet } = publication
    if (
      packet !== undefined &&
      this.#canSendAsIs(packet, options) &&
      !this.#wouldBufferCopy(publication, packet)
    ) {
      this.connection.appendRun(packet.bytes, packet.start, packet.end)
      this.#services.stats.payloadBytesSent += packet.end - packet.payloadStart
      return 'sent'
    }
    const { subscriptionIdentifiers } = options
    if (this.#sharesPayload(publication)) {
      const delivery = { qos: 0, retain, subscriptionIdentifiers, position: 0, duplicate: false } as const
      return this.#sendWithSharedPayload(delivery, publication) ? 'sent' : this.#dropTooLarge()
    }
    if (!this.#append(publication, 0, retain, subscriptionIdentifiers)) return this.#dropTooLarge()
    this.connection.written(false)
    this.#services.stats.payloadBytesSent += publication.payload.length
    return 'sent'
  }

  #dropTooLarge(): Qos0Outcome {
    this.connection.noteDropped('messages larger than the client’s maximum packet size are dropped')
    return 'too-large'
  }

  sendAcknowledged(message: QueuedMessage, publication: Publication): boolean {
    if (this.#sharesPayload(publication)) return this.#sendWithSharedPayload(message, publication)
    const { qos, retain, subscriptionIdentifiers } = message
    if (!this.#append(publication, qos, retain, subscriptionIdentifiers, message)) return false
    this.connection.written(true)
    this.#services.stats.payloadBytesSent += publication.payload.length
    return true
  }

  /** Appends a PUBLISH to the output. `delivery` is required at QoS ≥ 1. Returns false if it exceeds the client's maximum packet size. */
  #append(
    publication: Publication,
    qos: QoS,
    retain: boolean,
    subscriptionIdentifiers: readonly number[],
    delivery?: Delivery,
  ): boolean {
    const { version, packetBytesMax } = this.connection
    const { encoder } = this.#services
    const at = this.connection.outputLength
    let buffer: Buffer
    let packetIdAt: number
    if (this.#isShareable(subscriptionIdentifiers) && encoder.isFirst(publication)) {
      const length = encoder.measure(publication, version, qos)
      if (length > packetBytesMax) return false
      buffer = this.connection.reserve(length)
      packetIdAt = encoder.write(buffer, at, publication, version, qos, retain, this.#nowFor(publication))
    } else {
      const encoded = this.#encode(publication, qos, retain, subscriptionIdentifiers)
      if (encoded === undefined) return false
      buffer = this.connection.reserve(encoded.bytes.length)
      buffer.set(encoded.bytes, at)
      packetIdAt = at + encoded.packetIdOffset
    }
    if (delivery !== undefined) patchHeader(buffer, at, packetIdAt, delivery)
    return true
  }

  #sharesPayload(publication: Publication): boolean {
    const { payload } = publication
    const byteCount = payload.length + (this.#largeProperties(publication)?.length ?? 0)
    if (byteCount < limits.sharedPayloadBytesMin) return false
    return isWorthSharing(byteCount, this.#services.encoder.isRepeated(payload), this.#pendingBytes > 0)
  }

  /** Returns the properties if this client is sent them, and they are large enough to be shared with the payload. */
  #largeProperties({ properties }: Publication): Uint8Array | undefined {
    const isLarge = properties !== undefined && properties.length >= limits.sharedPayloadBytesMin
    return isLarge && this.connection.version === 5 ? properties : undefined
  }

  /** True if `appendRun` may copy a shareable payload that has other receivers, and the stream would keep that copy. */
  #wouldBufferCopy(publication: Publication, { bytes, payloadStart, end }: PlainPacket): boolean {
    const byteCount = end - payloadStart
    if (this.#pendingBytes === 0 || byteCount < limits.sharedPayloadBytesMin) return false
    return mayCopyRun(bytes, byteCount) && this.#services.encoder.isRepeated(publication.payload)
  }

  /** Returns false if the packet exceeds the client's maximum packet size. */
  #sendWithSharedPayload(delivery: Delivery, publication: Publication): boolean {
    const { qos, retain, subscriptionIdentifiers } = delivery
    const { version, packetBytesMax, outputLength: at } = this.connection
    const { encoder, stats } = this.#services
    const { topic, payload } = publication
    const extras = version < 5 ? NO_EXTRAS : this.#extrasFor(topic, subscriptionIdentifiers)
    const length = encoder.measure(publication, version, qos, extras)
    if (length > packetBytesMax) return false
    this.#assignAlias(topic, extras)
    const properties = this.#largeProperties(publication)
    const sharedBytes = payload.length + (properties?.length ?? 0)
    const buffer = this.connection.reserve(length - sharedBytes)
    const nowMs = this.#nowFor(publication)
    const packetIdAt = encoder.write(
      buffer,
      at,
      publication,
      version,
      qos,
      retain,
      nowMs,
      extras,
      sharedBytes,
    )
    if (qos > 0) patchHeader(buffer, at, packetIdAt, delivery)
    if (properties !== undefined) this.connection.sendShared(lastingPayload(publication, properties), qos > 0)
    if (payload.length > 0) this.connection.sendShared(lastingPayload(publication), qos > 0)
    stats.payloadBytesSent += payload.length
    return true
  }

  sendRelease(packetId: number): void {
    this.connection.sendRelease(packetId, 0)
  }

  awaitStore(): void {
    this.connection.awaitStore()
  }

  #canSendAsIs(
    { start, end, isVersion5 }: PlainPacket,
    { subscriptionIdentifiers }: IdentifiedCopy,
  ): boolean {
    const { version, packetBytesMax } = this.connection
    if (isVersion5 !== (version === 5) || end - start > packetBytesMax) return false
    return this.topicAliasMax === 0 && subscriptionIdentifiers.length === 0
  }

  takeOver(detail: string): void {
    this.connection.takeOver(detail)
  }

  /** True if the encoded packet can be shared between clients: it has no subscription identifiers, and the client accepts no aliases. */
  #isShareable(subscriptionIdentifiers: readonly number[]): boolean {
    return this.connection.version < 5 || (subscriptionIdentifiers.length === 0 && this.topicAliasMax === 0)
  }

  #nowFor({ expiresAtMs }: Publication): number {
    return expiresAtMs === undefined ? 0 : this.#services.timeline.now()
  }

  /** Returns undefined if the packet exceeds the client's maximum packet size. */
  #encode(
    publication: Publication,
    qos: QoS,
    retain: boolean,
    subscriptionIdentifiers: readonly number[],
  ): EncodedPublish | undefined {
    const { version, packetBytesMax } = this.connection
    const { encoder } = this.#services
    const nowMs = this.#nowFor(publication)
    if (this.#isShareable(subscriptionIdentifiers)) {
      const encoded = encoder.encode(publication, version, qos, retain, nowMs)
      return encoded.bytes.length > packetBytesMax ? undefined : encoded
    }
    const extras = this.#extrasFor(publication.topic, subscriptionIdentifiers)
    const encoded = encoder.encodeUncached(publication, 5, qos, retain, nowMs, extras)
    if (encoded.bytes.length > packetBytesMax) return undefined
    this.#assignAlias(publication.topic, extras)
    return encoded
  }

  #extrasFor(topic: string, subscriptionIdentifiers: readonly number[]): PublishExtras {
    const known = this.#aliases?.get(topic)
    return {
      subscriptionIdentifiers,
      topicAlias: known ?? this.#nextAlias(),
      omitsTopic: known !== undefined,
    }
  }

  /** Call once a packet with these extras is certain to be sent. */
  #assignAlias(topic: string, { topicAlias, omitsTopic }: PublishExtras): void {
    if (!omitsTopic && topicAlias > 0)
      this.#aliases = (this.#aliases ?? new Map<string, number>()).set(topic, topicAlias)
  }

  /** Returns the next unused alias, or 0 when all are assigned. Aliases are never reassigned. */
  #nextAlias(): number {
    const given = this.#aliases?.size ?? 0
    return given < this.topicAliasMax ? given + 1 : 0
  }
}

/** Sets the packet identifier and the DUP flag of the PUBLISH that begins at `start`. */
function patchHeader(
  buffer: Buffer,
  start: number,
  packetIdAt: number,
  { position, duplicate }: Delivery,
): void {
  const packetId = packetIdOf(position)
  buffer[packetIdAt] = packetId >> 8
  buffer[packetIdAt + 1] = packetId & 0xff
  if (duplicate) buffer[start] = (buffer[start] as number) | 8
}

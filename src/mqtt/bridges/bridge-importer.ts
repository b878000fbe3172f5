/**
 * Publishes a bridge's inbound messages in this cluster, through an in-process client.
 *
 * Invariant: messages are acknowledged to the remote broker in order of arrival, after the local PUBACK or a drop.
 */
import { isUtf8 } from 'node:buffer'
import { limits } from '../../../core/limits.ts'
import { printable } from '../../../core/logging/printable.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { DriverContext, ImportCounters } from '../../../core/ports/connectors.ts'
import type { Publication } from '../../../core/publication.ts'
import { isReservedTopic, topicNameFault } from '../../../core/topic.ts'
import { InProcessClient } from '../in-process/in-process-client.ts'
import { brokerMessage } from '../own-publications.ts'
import { reason } from '../reason-codes.ts'
import { packetType } from '../wire/packet-types.ts'
import { property, walkProperties } from '../wire/properties.ts'
import { PublishEncoder } from '../wire/publish-encoder.ts'
import { describeReason } from './remote-error.ts'

/** Backlog above which QoS 0 messages are dropped. Pausing reads instead would block the remote broker's PUBACKs. */
const DROP_BYTES = 16 * 1024 * 1024
/** Beyond this many waiting bytes, reading pauses. QoS 1 messages can get that far, as `DROP_BYTES` does not apply to them. */
const PAUSE_BYTES = 64 * 1024 * 1024
/** Estimated memory of a waiting message, in addition to its packet. */
const OVERHEAD_BYTES = 500

interface ImporterOwner {
  readonly counters: ImportCounters
  /** Returns the properties, with loop markers, that the message has on its local topic. */
  propertiesOf(message: Publication, localTopic: string): Uint8Array
  setPaused(isPaused: boolean): void
  /** Must close the remote connection, so that the remote broker resends the unacknowledged messages. */
  onLost(error: string): void
}

export class BridgeImporter {
  readonly #context: DriverContext
  readonly #owner: ImporterOwner
  readonly #local: InProcessClient
  readonly #encoder = new PublishEncoder()
  readonly #dropped: ThrottledLog
  /** Resolves once the latest QoS 1 message has been handled. */
  #last: Promise<void> = Promise.resolve()
  #waitingBytes = 0
  /** The latest retained message that waits for this cluster to accept it, by local topic. */
  readonly #waitingValues = new Map<string | undefined, Publication>()

  constructor(context: DriverContext, owner: ImporterOwner) {
    this.#context = context
    this.#owner = owner
    this.#local = new InProcessClient(context, { onLost: error => owner.onLost(error.message) })
    this.#dropped = new ThrottledLog(context.clock, (detail, count) =>
      context.logger.warn('inbound messages of a bridge were dropped', {
        event: 'bridge.import-dropped',
        detail,
        count,
      }),
    )
  }

  get connected(): Promise<void> {
    return this.#local.connected
  }

  get isClosed(): boolean {
    return this.#local.isClosed
  }

  /** True if no message waits for this cluster to accept it. */
  get isIdle(): boolean {
    return this.#waitingBytes === 0
  }

  /** True if no import is about to change the topic's retained value. */
  isSettled(localTopic: string): boolean {
    return !this.#waitingValues.has(localTopic)
  }

  /** Deletes a retained message, as if the remote broker had sent the deletion. */
  delete(localTopic: string): void {
    this.import(brokerMessage(localTopic, '', 1, true), localTopic, () => undefined)
  }

  /** Acknowledges a message in its turn, without publishing it. With `fault`, it is counted and logged as dropped. */
  skip(acknowledge: () => void, fault?: string): void {
    if (fault !== undefined) this.#drop(fault)
    this.#last = this.#last.then(acknowledge)
  }

  /** `localTopic` is undefined if no inbound topic matches. */
  import(message: Publication, localTopic: string | undefined, acknowledge: () => void): void {
    const { qos } = message
    const packet = this.#encode(message, localTopic)
    if (typeof packet === 'string') return this.skip(acknowledge, describe(message, packet))
    const byteCount = packet.bytes.length + OVERHEAD_BYTES
    this.#addWaiting(byteCount)
    if (message.retain) this.#waitingValues.set(localTopic, message)
    const previous = this.#last
    const settled = this.#local.publish({ ...packet, qos }).then(
      async first => {
        const isRetainRefused = first === reason.quotaExceeded && message.retain
        const code = isRetainRefused ? await this.#publishUnretained(message, localTopic) : first
        this.#addWaiting(-byteCount)
        if (this.#waitingValues.get(localTopic) === message) this.#waitingValues.delete(localTopic)
        if (code === reason.quotaExceeded)
          return this.#owner.onLost('this node lacks the disk space or memory for an inbound message')
        if (code >= reason.unspecifiedError)
          this.#drop(describe(message, `it was refused with ${describeReason(code)}`))
        else this.#owner.counters.imported++
        // Keep PUBACKs in order [MQTT-4.6.0-2]: the PUBACK of a message dropped just before may not have been sent yet.
        if (qos > 0) await previous
        acknowledge()
      },
      () => undefined, // the local connection was closed on purpose, or `onLost` reports its loss
    )
    if (qos > 0) this.#last = settled
  }

  close(): void {
    void this.#local.close('the bridge has disconnected')
  }

  /** A limit on retained messages is lasting, so waiting for space would block every other message. */
  async #publishUnretained(message: Publication, localTopic: string | undefined): Promise<number> {
    this.#dropped.note(describe(message, 'it was delivered but not retained, for lack of space'))
    const packet = this.#encode({ ...message, retain: false }, localTopic)
    if (typeof packet === 'string') return reason.quotaExceeded
    return await this.#local.publish({ ...packet, qos: message.qos }).catch(() => reason.quotaExceeded)
  }

  /**
   * Returns the local PUBLISH, or the reason to drop the message. An invalid PUBLISH could close the local and remote connections, and the
   * remote broker would then resend a QoS 1 message endlessly.
   */
  #encode(
    message: Publication,
    topic: string | undefined,
  ): { bytes: Buffer; packetIdOffset: number } | string {
    const { topicLevelsMax, packetBytesMax, retainAvailable } = this.#context.broker.options
    if (message.qos === 0 && this.#waitingBytes > DROP_BYTES) return 'too many messages are waiting'
    if (topic === undefined) return 'no inbound topic matches; the remote session has an older subscription'
    const fault = topicNameFault(topic, topicLevelsMax)
    if (fault !== undefined) return `the local topic ${fault}`
    if (isReservedTopic(topic)) return 'the local topic is below $SYS; set a localPrefix'
    if (declaresUtf8(message) && !isUtf8(message.payload))
      return 'the payload is declared as UTF-8, but is not'
    const local = { ...message, topic, properties: this.#owner.propertiesOf(message, topic) }
    const byteCount = this.#encoder.measure(local, 5, message.qos)
    if (byteCount > packetBytesMax) return `its ${byteCount} bytes exceed mqtt.packetBytesMax`
    const bytes = Buffer.allocUnsafe(byteCount)
    const retain = message.retain && retainAvailable
    const nowMs = this.#context.clock.now()
    return { bytes, packetIdOffset: this.#encoder.write(bytes, 0, local, 5, message.qos, retain, nowMs) }
  }

  #addWaiting(byteCount: number): void {
    this.#waitingBytes += byteCount
    this.#owner.setPaused(this.#waitingBytes > PAUSE_BYTES)
  }

  #drop(detail: string): void {
    this.#owner.counters.importsDropped++
    this.#dropped.note(detail)
  }
}

function describe({ topic }: Publication, fault: string): string {
  return `${printable(topic, limits.loggedNameLengthMax)}: ${fault}`
}

function declaresUtf8({ properties = new Uint8Array(0) }: Publication): boolean {
  let isDeclared = false
  walkProperties(properties, 0, properties.length, packetType.publish, (id, bytes, _start, valueStart) => {
    if (id === property.payloadFormatIndicator) isDeclared = bytes[valueStart] === 1
  })
  return isDeclared
}

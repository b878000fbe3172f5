/**
 * Publishes a bridge's inbound messages in this cluster.
 *
 * Invariant: messages are acknowledged to the remote broker in order of arrival, once this cluster has accepted or dropped them.
 */
import { limits } from '../../../core/limits.ts'
import { printable } from '../../../core/logging/printable.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { DriverContext, ImportCounters } from '../../../core/ports/connectors.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import type { LocalPublisher } from '../../../core/ports/local-publisher.ts'
import { errorMessage } from '../../../core/errors.ts'
import { brokerMessage } from '../../mqtt/own-publications.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import { refusals } from '../../mqtt/publish-refusals.ts'
import type { Acknowledge } from './remote-client.ts'

/** Backlog above which QoS 0 messages are dropped. Pausing reads instead would block the remote broker's PUBACKs. */
const DROP_BYTES = 16 * 1024 * 1024
/** Beyond this many waiting bytes, reading pauses. QoS 1 messages can get that far, as `DROP_BYTES` does not apply to them. */
const PAUSE_BYTES = 64 * 1024 * 1024
/** Estimated memory of a waiting message, in addition to its contents. */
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
  readonly #local: LocalPublisher
  #isEnded = false
  readonly #dropped: ThrottledLog
  /** Resolves once the latest QoS 1 message has been handled. */
  #last: Promise<void> = Promise.resolve()
  #waitingBytes = 0
  /** The latest retained message that waits for this cluster to accept it, by local topic. */
  readonly #waitingValues = new Map<string | undefined, Publication>()

  constructor(context: DriverContext, owner: ImporterOwner) {
    this.#context = context
    this.#owner = owner
    this.#local = context.openPublisher()
    this.#dropped = new ThrottledLog(context.clock, (detail, count) =>
      context.logger.warn('inbound messages of a bridge or Kafka source were dropped', {
        event: 'bridge.import-dropped',
        detail,
        count,
      }),
    )
  }

  get connected(): Promise<void> {
    return this.#local.ready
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
  import(message: Publication, localTopic: string | undefined, acknowledge: Acknowledge): void {
    const { qos } = message
    if (qos === 0 && this.#waitingBytes > DROP_BYTES)
      return this.skip(acknowledge, describe(message, 'too many messages are waiting'))
    if (localTopic === undefined) {
      const fault =
        'no inbound topic matches; the remote session has an older subscription, or the topic leads into a tenant that no entry names'
      return this.skip(acknowledge, describe(message, fault))
    }
    const local = this.#localCopy(message, localTopic)
    const byteCount = queuedBytes(local) + OVERHEAD_BYTES
    this.#addWaiting(byteCount)
    if (message.retain) this.#waitingValues.set(localTopic, message)
    const previous = this.#last
    const settled = this.#local.publish(local).then(
      async refusal => {
        this.#addWaiting(-byteCount)
        if (this.#waitingValues.get(localTopic) === message) this.#waitingValues.delete(localTopic)
        if (refusal?.reasonCode === reason.quotaExceeded && qos > 0)
          return this.#lose(
            refusal.isPolicy === true
              ? refusal.detail
              : 'this node or a peer lacks the disk space or memory for an inbound message',
          )
        if (refusal === undefined) this.#owner.counters.imported++
        else if (refusal !== refusals.reservedTopic) this.#drop(describe(message, refusal.detail))
        else this.#drop(describe(message, 'the local topic is below $SYS; set a localPrefix'))
        // Keep PUBACKs in order [MQTT-4.6.0-2]: the PUBACK of a message dropped just before may not have been sent yet.
        if (qos > 0) await previous
        // PUBACK cannot carry 0x95 Packet too large.
        acknowledge(
          refusal?.reasonCode === reason.packetTooLarge ? reason.implementationSpecificError : undefined,
        )
      },
      (error: unknown) => this.#lose(errorMessage(error)),
    )
    if (qos > 0) this.#last = settled
  }

  close(): void {
    this.#isEnded = true
    this.#local.close('the bridge has disconnected')
  }

  #lose(error: string): void {
    if (this.#isEnded) return
    this.close()
    this.#owner.onLost(error)
  }

  #localCopy(message: Publication, topic: string): Publication {
    const { clock, broker } = this.#context
    const { expiresAtMs } = message
    return {
      ...message,
      topic,
      payload: Buffer.from(message.payload),
      retain: message.retain && broker.options.retainAvailable,
      properties: this.#owner.propertiesOf(message, topic),
      // The remote client measures expiry on the clock, and the broker on its timeline.
      expiresAtMs: expiresAtMs === undefined ? undefined : expiresAtMs - clock.now() + broker.timeline.now(),
    }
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

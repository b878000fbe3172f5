/**
 * Holds a link's messages in order while a shared retained index looks up their topics (PROTOCOL 10.11). The connection keeps reading
 * meanwhile, so that one round trip serves many messages.
 */
import { limits } from '../../../core/limits.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import type { AcknowledgementSlot } from '../connection/acknowledgement-queue.ts'
import type { InputControl } from '../connection/connection-roles.ts'
import type { Flushable, OutputScheduler } from '../connection/output-scheduler.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { PublishIngress } from '../publish-ingress.ts'
import type { PublishOrigin } from '../publish-origin.ts'
import type { Refusal } from '../publish-refusals.ts'

export interface QueueingConnection extends InputControl, PublishOrigin {
  readonly services: Pick<MqttServices, 'clock' | 'ownership'> & {
    readonly ingress: PublishIngress
    readonly scheduler: OutputScheduler
  }
}

type Publish = (message: Publication, slot: AcknowledgementSlot) => Refusal | undefined

export class LookupQueue {
  readonly #connection: QueueingConnection
  readonly #publish: Publish
  /** While it is not empty, a timer or the scheduler will call `#advance`. */
  readonly #waiting: { readonly message: Publication; readonly slot: AcknowledgementSlot }[] = []
  #byteCount = 0
  /** True while the queue waits for a full peer or for the node to resume. */
  #isPaused = false
  readonly #onWake: Flushable = { flush: () => undefined, continueReading: () => this.#advance() }

  constructor(connection: QueueingConnection, publish: Publish) {
    this.#connection = connection
    this.#publish = publish
  }

  /** True if the connection must stop reading. The queue resumes it. */
  get isFull(): boolean {
    return this.#isPaused || this.#byteCount >= limits.unacknowledgedBytesMax
  }

  /** Publishes the message at once if nothing has to wait. A later refusal goes to `slot.fail`. */
  add(message: Publication, slot: AcknowledgementSlot): Refusal | undefined {
    const delayMs = this.#delayMsOf(message)
    if (this.#waiting.length === 0) {
      if (delayMs === 0) return this.#publish(message, slot)
      this.#retryAfter(delayMs)
    }
    slot.expect()
    this.#waiting.push({ message, slot })
    this.#byteCount += queuedBytes(message)
    return undefined
  }

  #advance(): void {
    const connection = this.#connection
    const { ownership, ingress, scheduler } = connection.services
    // The sender repeats the unacknowledged messages on its next connection.
    if (connection.state === 'closed') return
    const wasFull = this.isFull
    this.#isPaused = !ownership.mayAcknowledge() || ingress.isPaused
    this.#publishReady()
    if (this.#isPaused) scheduler.awaitWake(this.#onWake)
    else if (wasFull) connection.continueReading()
  }

  #publishReady(): void {
    for (let next = this.#waiting[0]; next !== undefined && !this.#isPaused; next = this.#waiting[0]) {
      const { message, slot } = next
      const delayMs = this.#delayMsOf(message)
      if (delayMs > 0) return this.#retryAfter(delayMs)
      this.#waiting.shift()
      this.#byteCount -= queuedBytes(message)
      const refusal = this.#publish(message, slot)
      if (refusal !== undefined) slot.fail(refusal)
      slot.settle()
      this.#isPaused = slot.isFull
    }
  }

  #retryAfter(delayMs: number): void {
    this.#connection.services.clock.schedule(delayMs, () => this.#advance())
  }

  #delayMsOf(message: Publication): number {
    const connection = this.#connection
    const { ingress } = connection.services
    const mayDelay = message.retain && ingress.mayDelay(connection, message.topic, true)
    return mayDelay ? ingress.retainDelayMs(connection, message) : 0
  }
}

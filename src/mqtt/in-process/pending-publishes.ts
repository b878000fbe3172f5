/** Passes messages from inside the process to `PublishIngress`, and reports their outcomes in order, when a client would get its PUBACK. */
import type { Publication } from '../../../core/publication.ts'
import { AcknowledgementQueue } from '../connection/acknowledgement-queue.ts'
import type { Flushable } from '../connection/output-scheduler.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { PublishIngress } from '../publish-ingress.ts'
import type { PublishOrigin } from '../publish-origin.ts'
import { refusals, type Refusal } from '../publish-refusals.ts'
import { packetType } from '../wire/packet-types.ts'

export interface PendingServices extends Pick<MqttServices, 'journal' | 'ownership' | 'scheduler' | 'stats'> {
  readonly ingress: PublishIngress
}

type OnOutcome = (refusal: Refusal | undefined) => void

const QUEUE_REFUSALS = [refusals.queueFull, refusals.queueUnknown]

export class PendingPublishes implements Flushable {
  readonly slots: AcknowledgementQueue = new AcknowledgementQueue(this)
  /** True from a publish that filled a peer's queue until the forwarder has space again. */
  isPeerFull = false
  readonly #origin: PublishOrigin
  readonly #services: PendingServices
  readonly #onProgress: (() => void) | undefined
  #isMarked = false

  /** `onProgress` is called after each flush, when further messages may be able to follow. */
  constructor(origin: PublishOrigin, services: PendingServices, onProgress?: () => void) {
    this.#origin = origin
    this.#services = services
    this.#onProgress = onProgress
  }

  get backpressure(): PublishOrigin['backpressure'] {
    return this.#origin.backpressure
  }

  /**
   * Publishes a validated message. With `awaitsCommit`, the outcome also waits for all journal writes so far, even at QoS 0. Returns the
   * refusal if it is known already, but `done` has yet to be called.
   */
  add(message: Publication, awaitsCommit: boolean, done: OnOutcome): Refusal | undefined {
    const { ingress, journal, scheduler, stats } = this.#services
    if (this.#origin.source.message === 'new') {
      stats.publishesReceived++
      stats.payloadBytesReceived += message.payload.length
    }
    if (message.qos === 0 && !awaitsCommit) {
      done(ingress.publish(this.#origin, message))
      return undefined
    }
    const slot = this.slots.open(packetType.puback, 0)
    slot.countPayload(message.payload.length)
    const refusal = ingress.publish(this.#origin, message, slot)
    if (awaitsCommit) slot.requireCommitted(journal.appended)
    const traced = slot.afterwards
    slot.afterwards = () => {
      traced?.()
      done(refusal ?? QUEUE_REFUSALS.find(({ reasonCode }) => reasonCode === slot.reasonCode))
    }
    if (slot.isFull) {
      this.isPeerFull = true
      scheduler.awaitWake(this)
    }
    this.scheduleFlush()
    return refusal
  }

  scheduleFlush(): void {
    if (this.#isMarked) return
    this.#isMarked = true
    this.#services.scheduler.mark(this)
  }

  flush(): void {
    this.#isMarked = false
    const { journal, ownership, scheduler } = this.#services
    const { slots } = this
    if (slots.isHeadReady(journal.committed) && !ownership.mayAcknowledge()) {
      scheduler.awaitWake(this)
    } else {
      while (slots.isHeadReady(journal.committed)) slots.take(journal.committed).afterwards?.()
      if (slots.isHeadWaitingForStore) scheduler.awaitStore(this)
    }
    this.#onProgress?.()
  }

  continueReading(): void {
    this.isPeerFull = false
    this.#onProgress?.()
  }

  onSettled(): void {
    this.scheduleFlush()
  }

  onBackpressureChanged(): void {
    this.scheduleFlush()
  }
}

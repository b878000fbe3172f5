import { GrapevineError } from '../../../core/errors.ts'
import type { Timer } from '../../../core/ports/clock.ts'
import type { LocalPublisher, Refusal } from '../../../core/ports/local-publisher.ts'
import { isPublication, type HookVerdict } from '../../../core/ports/publish-hook.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import type { MqttServices } from '../mqtt-services.ts'
import type { PublishOrigin } from '../publish-origin.ts'
import { lacksSpace, refusals } from '../publish-refusals.ts'
import { PendingPublishes, type PendingServices } from './pending-publishes.ts'

export interface PublisherServices extends PendingServices, Pick<MqttServices, 'clock' | 'options'> {
  /** `starting` lasts until the node takes CONNECTs. `drained` means that a drain has disconnected every client. */
  phase(): 'starting' | 'serving' | 'drained'
}

type Outcome = PromiseWithResolvers<Refusal | undefined>

/** A burst is published in portions, so that output is flushed and clients are served in between. */
const BYTES_PER_TURN = 64 * 1024
const SUSPENDED = 'the node is suspended'

export class OrderedPublisher implements LocalPublisher {
  readonly #origin: PublishOrigin
  readonly #services: PublisherServices
  readonly #onClosed: () => void
  readonly #pending: PendingPublishes
  readonly #ready = Promise.withResolvers<void>()
  #isReady = false
  readonly #unsettled = new Set<Outcome>()
  /** Messages that wait for flow control, from index `#next` on. */
  #waiting: { readonly message: Publication; readonly outcome: Outcome }[] = []
  #next = 0
  /** The outcome of the `onPublish` call for the message at `#next`, if that has to wait. */
  #hookVerdict: HookVerdict | 'pending' | undefined
  #isYielding = false
  #suspension: Timer | undefined
  #indexRetry: Timer | undefined
  #error: GrapevineError | undefined

  constructor(origin: PublishOrigin, services: PublisherServices, onClosed: () => void) {
    this.#origin = origin
    this.#services = services
    this.#onClosed = onClosed
    this.#ready.promise.catch(() => undefined) // `publish` reports the failure too
    this.#pending = new PendingPublishes(origin, services, () => this.#advance())
    this.#pending.scheduleFlush()
  }

  get ready(): Promise<void> {
    return this.#ready.promise
  }

  get isClosed(): boolean {
    return this.#error !== undefined
  }

  publish(message: Publication): Promise<Refusal | undefined> {
    if (this.#error !== undefined) return Promise.reject(this.#error)
    const { ingress } = this.#services
    const refusal = ingress.validate(this.#origin, message)
    if (refusal !== undefined) {
      ingress.reportsFor(this.#origin)?.refused(message, refusal)
      return Promise.resolve(refusal)
    }
    const outcome: Outcome = Promise.withResolvers()
    const { topic, payload, qos, retain, properties, expiresAtMs } = message
    const publisher = this.#origin.clientId ?? ''
    this.#unsettled.add(outcome)
    this.#waiting.push({
      message: { topic, payload, qos, retain, properties, expiresAtMs, publisher, id: undefined },
      outcome,
    })
    this.#pending.scheduleFlush()
    return outcome.promise
  }

  close(detail: string): void {
    if (this.#error !== undefined) return
    this.#error = nodeUnavailable(detail)
    this.#ready.reject(this.#error)
    for (const outcome of this.#unsettled) outcome.reject(this.#error)
    this.#unsettled.clear()
    this.#waiting = []
    this.#suspension?.cancel()
    this.#indexRetry?.cancel()
    this.#services.scheduler.forget(this.#pending)
    this.#onClosed()
  }

  #advance(): void {
    if (this.isClosed) return
    const { scheduler, ownership, clock, options } = this.#services
    const phase = this.#services.phase()
    if (phase === 'starting') return scheduler.awaitWake(this.#pending)
    if (phase === 'drained') return this.close('the node is draining')
    const isSuspended = !ownership.mayAcknowledge()
    if (!this.#isReady) {
      if (isSuspended) return this.close(SUSPENDED)
      this.#isReady = true
      this.#ready.resolve()
    }
    this.#publishWaiting(isSuspended)
    if (isSuspended && this.#unsettled.size > 0) {
      scheduler.awaitWake(this.#pending)
      this.#suspension ??= clock.schedule(options.suspendHoldMs, () => this.close(SUSPENDED))
    } else {
      this.#suspension?.cancel()
      this.#suspension = undefined
    }
  }

  #callHook(message: Publication): HookVerdict | 'pending' {
    const result =
      this.#services.ingress.hookFor(this.#origin, message.topic)?.call(this.#origin, message) ?? message
    if (!(result instanceof Promise)) return result
    void result.then(verdict => {
      this.#hookVerdict = verdict
      this.#pending.scheduleFlush()
    })
    return (this.#hookVerdict = 'pending')
  }

  /** Returns true, and schedules a retry, if the message must wait for a shared retained index (PROTOCOL 10.11). */
  #awaitIndex(message: Publication): boolean {
    const { clock, ingress } = this.#services
    if (!ingress.mayDelay(this.#origin, message.topic, message.retain)) return false
    const delayMs = ingress.retainDelayMs(this.#origin, message)
    if (delayMs === 0) return false
    this.#hookVerdict = message
    this.#indexRetry?.cancel()
    this.#indexRetry = clock.schedule(delayMs, () => this.#pending.scheduleFlush())
    return true
  }

  /**
   * Lets a bridge close this publisher before a later message overtakes the one that it will retry. Scheduling a flush is not enough:
   * flushes can follow each other before any promise callback runs.
   */
  #yieldTurn(): void {
    this.#isYielding = true
    this.#services.clock.defer(() => {
      this.#isYielding = false
      this.#pending.scheduleFlush()
    })
  }

  /**
   * A refusal for lack of space is reported in a turn of its own, and later messages wait for that. A bridge thereby acknowledges the
   * earlier messages and publishes no later one before it disconnects; otherwise subscribers would receive them again with every attempt.
   */
  #add(message: Publication, settle: (refusal: Refusal | undefined) => void): void {
    const known = this.#pending.add(message, false, refusal => {
      if (!lacksSpace(refusal)) return settle(refusal)
      this.#services.clock.defer(() => {
        settle(refusal)
        this.#yieldTurn()
      })
    })
    if (lacksSpace(known)) this.#isYielding = true
  }

  #publishWaiting(isSuspended: boolean): void {
    const { journal, options } = this.#services
    const pending = this.#pending
    const { slots } = pending
    let byteCount = 0
    while (byteCount < BYTES_PER_TURN && !pending.isPeerFull && !this.#isYielding) {
      const next = this.#waiting[this.#next]
      if (next === undefined) break
      const { message, outcome } = next
      if (message.qos > 0 && (isSuspended || slots.isHeld(journal) || slots.length >= options.receiveMax))
        break
      const verdict = this.#hookVerdict ?? this.#callHook(message)
      if (verdict === 'pending' || (isPublication(verdict) && this.#awaitIndex(verdict))) break
      this.#hookVerdict = undefined
      this.#next++
      byteCount += queuedBytes(message)
      const settle = (refusal: Refusal | undefined): void => {
        this.#unsettled.delete(outcome)
        outcome.resolve(refusal)
      }
      if (isPublication(verdict)) this.#add(verdict, settle)
      else settle(verdict === 'dropped' ? undefined : verdict)
      if (verdict === refusals.hookBusy) this.#yieldTurn()
    }
    if (byteCount >= BYTES_PER_TURN) pending.scheduleFlush()
    // Remove published entries in bulk, because `shift` would copy a long array for every message.
    if (this.#next * 2 <= this.#waiting.length) return
    this.#waiting = this.#waiting.slice(this.#next)
    this.#next = 0
  }
}

export function nodeUnavailable(detail: string): GrapevineError {
  return new GrapevineError('NODE_UNAVAILABLE', `the node cannot serve this request: ${detail}`)
}

/** Live messages that a connection delays, in memory and for a limited time, so that they do not overtake older ones (PROTOCOL 10.5). */
import { limits } from '../../../core/limits.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import type { LocalMatch } from '../../../core/ports/routing.ts'
import { queuedBytes, type Publication } from '../../../core/publication.ts'
import { lastingPayload } from '../connection/payload-sharing.ts'

/** Estimated memory of a held message, apart from `queuedBytes`. */
const OVERHEAD_BYTES = 250

export interface HeldMessage {
  readonly publication: Publication
  readonly match: LocalMatch
  /** A position in the session's queue; its meaning is up to the owner of the list. */
  readonly position: number
  readonly byteCount: number
  /** The monotonic time at which the wait ends. */
  readonly untilMs: number
}

export interface HoldServices {
  readonly clock: Clock
  readonly stats: { heldBytes: number }
}

export function heldBytesOf(publication: Publication): number {
  return queuedBytes(publication) + OVERHEAD_BYTES
}

export class HeldMessages {
  byteCount = 0
  readonly #services: HoldServices
  readonly #onTimeout: () => void
  #messages: HeldMessage[] = []
  #timer: Timer | undefined

  /** `onTimeout` is called when the wait of the first message has ended, and must remove all messages. */
  constructor(services: HoldServices, onTimeout: () => void) {
    this.#services = services
    this.#onTimeout = onTimeout
  }

  get size(): number {
    return this.#messages.length
  }

  /** Returns false, and adds nothing, at the limit of this list or of the worker. */
  add(message: HeldMessage): boolean {
    const { byteCount, publication, untilMs } = message
    if (this.byteCount + byteCount > limits.heldBytesMax) return false
    if (this.#services.stats.heldBytes + byteCount > limits.heldBytesTotalMax) return false
    this.#messages.push(publication.qos === 0 ? { ...message, publication: lasting(publication) } : message)
    this.#count(byteCount)
    this.#timer ??= this.#checkAt(untilMs)
    return true
  }

  /** Removes and returns the messages that satisfy `isTaken`, which is called in order. */
  take(isTaken: (message: HeldMessage) => boolean = () => true): readonly HeldMessage[] {
    const { taken = [], kept = [] } = Object.groupBy(this.#messages, message =>
      isTaken(message) ? 'taken' : 'kept',
    )
    this.#messages = kept
    for (const { byteCount } of taken) this.#count(-byteCount)
    return taken
  }

  #count(bytes: number): void {
    this.byteCount += bytes
    this.#services.stats.heldBytes += bytes
    if (this.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #checkAt(atMs: number): Timer {
    const { clock } = this.#services
    return clock.schedule(Math.max(0, atMs - clock.now()), () => {
      const { untilMs } = this.#messages[0] as HeldMessage
      if (untilMs > atMs) this.#timer = this.#checkAt(untilMs)
      else this.#onTimeout()
    })
  }
}

/** A QoS 0 publication is valid only during its delivery. */
function lasting(publication: Publication): Publication {
  const { topic, retain, properties, expiresAtMs, publisher, stamp, isRepeat } = publication
  const bytes = { payload: lastingPayload(publication), properties: properties && Buffer.from(properties) }
  return { topic, ...bytes, qos: 0, retain, expiresAtMs, publisher, stamp, isRepeat }
}

import type { Clock, Timer } from '../core/ports/clock.ts'

/**
 * Schedules the `applied` acknowledgements that this node sends to its peers: at the end of the event loop turn, or
 * batched for up to `delayMs` so that they can share a socket write with this node's next delta.
 */
export class AppliedReports {
  readonly #clock: Clock
  readonly #delayMs: () => number
  #due: (() => void)[] = []
  #timer: Timer | undefined

  /** `delayMs` returns how long an acknowledgement may currently be delayed. */
  constructor(clock: Clock, delayMs: () => number) {
    this.#clock = clock
    this.#delayMs = delayMs
  }

  /** Schedules an acknowledgement: calls `send` once, asynchronously. */
  soon(send: () => void): void {
    this.#due.push(send)
    if (this.#due.length > 1) return
    const delayMs = this.#delayMs()
    if (delayMs === 0) this.#clock.defer(() => this.sendNow())
    else this.#timer = this.#clock.schedule(delayMs, () => this.sendNow())
  }

  sendNow(): void {
    this.stop()
    const due = this.#due
    this.#due = []
    for (const send of due) send()
  }

  /** Cancels the timer. Pending acknowledgements remain for the next `sendNow`. */
  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }
}

import type { Clock, InputCoalescing } from './ports/clock.ts'

/** A turn and the sleep after it take this long together, so a saturated node never sleeps. */
const TURN_MS = 1.5
const WINDOW_MS = 200
/** With fewer inputs per window, most sleeps would collect nothing. */
const INPUTS_MIN = 50
/** Node.js accepts one connection per turn, and the primary hands a worker one per round trip. Sleeping would limit both. */
const AFTER_ACCEPT_MS = 2

/** Returns the minimum duration of a turn at a steady rate of isolated client packets. */
export function turnMsAt(inputsPerSecond: number): number {
  return (inputsPerSecond * WINDOW_MS) / 1000 >= INPUTS_MIN ? TURN_MS : 0
}

/** Decides when the event loop may sleep: while many clients send now and then, and no client's throughput depends on the round trip. */
export class CoalescingPolicy implements InputCoalescing {
  isActive = false
  readonly #clock: Pick<Clock, 'now'>
  #windowStartMs = -Infinity
  #inputs = 0
  #acceptedAtMs = -Infinity

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  onIsolatedInput(nowMs: number): void {
    this.#advance(nowMs)
    this.#inputs++
  }

  onSustainedInput(nowMs: number): void {
    this.isActive = false
    this.#startWindow(nowMs)
  }

  onAccepted(): void {
    this.#acceptedAtMs = this.#clock.now()
  }

  /** Returns how long to sleep after a turn that was busy for `busyMs`. */
  sleepMsAfter(busyMs: number): number {
    const nowMs = this.#clock.now()
    this.#advance(nowMs)
    if (!this.isActive || nowMs - this.#acceptedAtMs < AFTER_ACCEPT_MS) return 0
    return Math.max(0, TURN_MS - busyMs)
  }

  #advance(nowMs: number): void {
    const windows = (nowMs - this.#windowStartMs) / WINDOW_MS
    if (windows < 1) return
    this.isActive = this.#inputs >= INPUTS_MIN * windows
    this.#startWindow(nowMs)
  }

  #startWindow(nowMs: number): void {
    this.#windowStartMs = nowMs
    this.#inputs = 0
  }
}

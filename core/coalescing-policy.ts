import type { Clock, InputCoalescing } from './ports/clock.ts'

/** A turn and the sleep after it take this long together, so a saturated node never sleeps. */
const TURN_MS = 1.5
/** With replicated writes, a turn has more fixed work for its packets to share. */
const WRITING_TURN_MS = 2.25
const WINDOW_MS = 200
/** At a lower rate, most sleeps would collect nothing. */
const PER_SECOND_MIN = 250
/** Node.js accepts one connection per turn, and the primary hands a worker one per round trip. Sleeping would limit both. */
const AFTER_ACCEPT_MS = 2

/** Returns the minimum duration of a turn at a steady rate of isolated client packets and of delayed writes. */
export function turnMsAt(inputsPerSecond: number, writesPerSecond: number): number {
  if (inputsPerSecond < PER_SECOND_MIN) return 0
  return writesPerSecond < PER_SECOND_MIN ? TURN_MS : WRITING_TURN_MS
}

/** Decides when the event loop may sleep: while many clients send now and then, and no client's throughput depends on the round trip. */
export class CoalescingPolicy implements InputCoalescing {
  turnMs = 0
  readonly #clock: Pick<Clock, 'now'>
  #windowStartMs = -Infinity
  #inputs = 0
  #writes = 0
  #acceptedAtMs = -Infinity

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  onIsolatedInput(nowMs: number): void {
    this.#advance(nowMs)
    this.#inputs++
  }

  onSustainedInput(nowMs: number): void {
    this.turnMs = 0
    this.#startWindow(nowMs)
  }

  onDelayedWrite(): void {
    this.#writes++
  }

  onAccepted(): void {
    this.#acceptedAtMs = this.#clock.now()
  }

  /** Returns how long to sleep after a turn that was busy for `busyMs`. */
  sleepMsAfter(busyMs: number): number {
    const nowMs = this.#clock.now()
    this.#advance(nowMs)
    if (nowMs - this.#acceptedAtMs < AFTER_ACCEPT_MS) return 0
    return Math.max(0, this.turnMs - busyMs)
  }

  #advance(nowMs: number): void {
    const elapsedMs = nowMs - this.#windowStartMs
    if (elapsedMs < WINDOW_MS) return
    this.turnMs = turnMsAt((1000 * this.#inputs) / elapsedMs, (1000 * this.#writes) / elapsedMs)
    this.#startWindow(nowMs)
  }

  #startWindow(nowMs: number): void {
    this.#windowStartMs = nowMs
    this.#inputs = this.#writes = 0
  }
}

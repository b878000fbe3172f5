import type { InputCoalescing, LoopClock } from './ports/clock.ts'

/** A turn and the sleep after it take this long together, so a saturated node never sleeps. */
const TURN_MS = 1.5
/** With replicated writes, a turn has more fixed work for its packets to share. */
const WRITING_TURN_MS = 2.25
/** In a large fleet, the fixed costs of turns and commits are a worker's largest, and a few more milliseconds slow no device down. */
export const FLEET_TURN_MS = 6
/** Input counts as a device's if its client was silent for this long. */
export const DEVICE_SILENCE_MS = 5000
/** The rate of about 15,000 devices that each publish, acknowledge a message and ping once per minute. */
const FLEET_PER_SECOND_MIN = 750
const WINDOW_MS = 200
/** At a lower rate, most sleeps would collect nothing. */
const PER_SECOND_MIN = 250
/**
 * The share of time that the event loop is busy near saturation. Coalescing itself lowers it, so it ends at a lower share than it begins.
 */
const UTILIZATION_TO_BEGIN = 0.9
const UTILIZATION_TO_CONTINUE = 0.75
/**
 * Below this share of busy time, most turns handle one or two packets, so their output gains nothing by waiting for the end of the turn.
 */
const LIGHT_UTILIZATION_MAX = 0.4
/** Further output before the event loop next waits is a burst, and shares its writes. */
const EARLY_WRITES_MAX = 4
/** Node.js accepts few connections per turn, and the primary hands a worker one per round trip. Sleeping would limit both. */
const AFTER_ACCEPT_MS = 2

/** Events per second. */
interface Traffic {
  /** Isolated client packets. */
  readonly inputs: number
  /** Those that follow a silence of `DEVICE_SILENCE_MS`. */
  readonly deviceInputs: number
  readonly delayedWrites: number
}

/** Returns the minimum duration of a turn under steady traffic. */
export function turnMsAt(
  { inputs, deviceInputs, delayedWrites }: Traffic,
  isNearSaturation: boolean,
): number {
  if (inputs < PER_SECOND_MIN) return 0
  if (delayedWrites < PER_SECOND_MIN) return isNearSaturation ? TURN_MS : 0
  return deviceInputs < FLEET_PER_SECOND_MIN ? WRITING_TURN_MS : FLEET_TURN_MS
}

/**
 * Decides when the event loop may sleep: near saturation or with many replicated writes, provided that many clients send now and then, and
 * no client's throughput depends on the round trip.
 */
export class CoalescingPolicy implements InputCoalescing {
  turnMs = 0
  readonly #clock: LoopClock
  #windowStartMs = -Infinity
  #inputs = 0
  #deviceInputs = 0
  #writes = 0
  #acceptedAtMs = -Infinity
  #isLightlyLoaded = false
  #earlyWrites = 0
  /** The total idle time at the latest early write, which identifies the wake-up. */
  #wokenIdleMs = 0
  #lastSample = { nowMs: 0, idleMs: 0 }

  constructor(clock: LoopClock) {
    this.#clock = clock
  }

  onIsolatedInput(nowMs: number, silentMs: number): void {
    this.#advance(nowMs)
    this.#inputs++
    if (silentMs >= DEVICE_SILENCE_MS) this.#deviceInputs++
  }

  onSustainedInput(nowMs: number): void {
    // Under long turns, a client that merely sends often also looks like this. Shorter turns tell the two apart.
    this.turnMs = this.turnMs === FLEET_TURN_MS ? WRITING_TURN_MS : 0
    this.#isLightlyLoaded = false
    this.#startWindow(nowMs)
  }

  onDelayedWrite(): void {
    this.#writes++
  }

  onAccepted(): void {
    this.#acceptedAtMs = this.#clock.now()
  }

  /** True if output should be written at once, which saves a callback, and for a TLS link a turn of the event loop. Counts the write. */
  allowsEarlyWrite(): boolean {
    if (!this.#isLightlyLoaded || this.turnMs > 0) return false
    const idleMs = this.#clock.idleMs()
    if (idleMs !== this.#wokenIdleMs) this.#earlyWrites = 0
    this.#wokenIdleMs = idleMs
    return ++this.#earlyWrites <= EARLY_WRITES_MAX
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
    const utilization = this.#sampleUtilization(nowMs)
    this.#isLightlyLoaded = utilization < LIGHT_UTILIZATION_MAX
    const isNearSaturation = utilization >= (this.turnMs > 0 ? UTILIZATION_TO_CONTINUE : UTILIZATION_TO_BEGIN)
    const seconds = elapsedMs / 1000
    const traffic = {
      inputs: this.#inputs / seconds,
      deviceInputs: this.#deviceInputs / seconds,
      delayedWrites: this.#writes / seconds,
    }
    this.turnMs = turnMsAt(traffic, isNearSaturation)
    this.#startWindow(nowMs)
  }

  /** Returns the event loop's utilization since the previous call. */
  #sampleUtilization(nowMs: number): number {
    const previous = this.#lastSample
    const idleMs = this.#clock.idleMs()
    this.#lastSample = { nowMs, idleMs }
    return 1 - (idleMs - previous.idleMs) / (nowMs - previous.nowMs)
  }

  #startWindow(nowMs: number): void {
    this.#windowStartMs = nowMs
    this.#inputs = this.#deviceInputs = this.#writes = 0
  }
}

/**
 * Delay-based congestion control for planned disconnects: decides how many clients may be reconnecting at once (PROTOCOL 5.9).
 *
 * A client's outage is its own retry delay plus the time that it waits for the cluster. The retry delay is unknown, and is estimated from
 * the clients that were disconnected under the lowest load. The window grows while outages stay close to it, and shrinks otherwise.
 */

/** Shared by the workers of a node, which all begin before any feedback arrives. */
const NODE_SIZE_INITIAL = 300
/** Applies while no client is seen to return. With `OVERDUE_AFTER_MS_MIN`, it allows 100 disconnects per second. */
const SIZE_WITHOUT_FEEDBACK = 300
/** So few reconnecting clients count as no load. A window that has shrunk to this size therefore measures the retry delay again. */
const SIZE_MIN = 32
/** A worker starts with at least this size. Slow peers shrink the window no further, because they may be slow for other reasons. */
const SIZE_LOW = 64
const STEP_WITH_SLOW_PEERS = -0.5
const BASELINE_SAMPLES = 32
const TOLERANCE_MS_MIN = 250
const TOLERANCE_MS_MAX = 2000
const OVERDUE_AFTER_MS_MIN = 3000
/** The most overdue clients for which one returning client may grow the window. */
const OVERDUE_PER_RETURN_MAX = 20

export interface Reconnect {
  readonly outageMs: number
  /** The number of clients that were reconnecting when this one was disconnected. */
  readonly load: number
  /** The number of clients that this observation represents. */
  readonly weight: number
}

export class ReconnectWindow {
  #size: number
  /** The reconnects with the lowest load, in ascending order of load; among equals, the newest first. */
  readonly #baseline: Reconnect[] = []
  #retryDelayMs = 0
  #overdueSinceReturn = 0

  constructor(workerCount: number) {
    this.#size = Math.max(SIZE_LOW, NODE_SIZE_INITIAL / workerCount)
  }

  get size(): number {
    return Math.floor(this.#size)
  }

  /** Time after which a client that has not returned gives up its place in the window. */
  get overdueAfterMs(): number {
    return OVERDUE_AFTER_MS_MIN + 2 * this.#retryDelayMs
  }

  noteOverdue(count: number): void {
    if (this.#baseline.length > 0) this.#overdueSinceReturn += count
    else this.#size = Math.min(SIZE_WITHOUT_FEEDBACK, this.#size + count)
  }

  /** Over one window of returns, the size changes by the fraction by which the mean outage misses its target. */
  noteReturn(reconnect: Reconnect, arePeersSlow: boolean): void {
    const { outageMs, load, weight } = reconnect
    this.#updateBaseline({ ...reconnect, load: Math.max(SIZE_MIN, load) })
    const toleranceMs = Math.min(TOLERANCE_MS_MAX, TOLERANCE_MS_MIN + this.#retryDelayMs / 4)
    let step = Math.max(-1, 1 - outageMs / (this.#retryDelayMs + toleranceMs))
    if (arePeersSlow && this.#size > SIZE_LOW) step = Math.min(step, STEP_WITH_SLOW_PEERS)
    // Overdue clients count too, or the window would hardly adapt to a fleet of which few return.
    const clients = weight + Math.min(this.#overdueSinceReturn, weight * OVERDUE_PER_RETURN_MAX)
    this.#overdueSinceReturn = 0
    // A window that was mostly unused says nothing about a larger one.
    const sizeMax = Math.max(this.#size, NODE_SIZE_INITIAL, 2 * load)
    this.#size = Math.max(SIZE_MIN, Math.min(sizeMax, this.#size + step * clients))
  }

  #updateBaseline(reconnect: Reconnect): void {
    const baseline = this.#baseline
    if (reconnect.load > (baseline[BASELINE_SAMPLES - 1]?.load ?? Infinity)) return
    baseline.unshift(reconnect)
    baseline.sort((a, b) => a.load - b.load)
    baseline.splice(BASELINE_SAMPLES)
    this.#retryDelayMs = baseline.reduce((sum, { outageMs }) => sum + outageMs, 0) / baseline.length
  }
}

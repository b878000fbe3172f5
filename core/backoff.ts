import type { Clock } from './ports/clock.ts'
import type { Random } from './ports/random.ts'

/** Exponential backoff between retries, with jitter so that nodes do not retry in lockstep. */
export class Backoff {
  readonly #clock: Clock
  readonly #random: Random
  readonly #firstMs: number
  readonly #maxMs: number
  #nextMs: number

  /** The upper bound starts at `firstMs` and doubles up to `maxMs`. Each delay is at least half of its bound. */
  constructor(clock: Clock, random: Random, firstMs: number, maxMs: number) {
    this.#clock = clock
    this.#random = random
    this.#firstMs = firstMs
    this.#maxMs = maxMs
    this.#nextMs = firstMs
  }

  /** Returns the next delay in ms. */
  next(): number {
    const boundMs = this.#nextMs
    this.#nextMs = Math.min(this.#maxMs, boundMs * 2)
    return boundMs * (0.5 + this.#random.fraction() / 2)
  }

  reset(): void {
    this.#nextMs = this.#firstMs
  }

  pause(): Promise<void> {
    return pause(this.#clock, this.next())
  }
}

export function pause(clock: Pick<Clock, 'schedule'>, ms: number): Promise<void> {
  return new Promise(resolve => {
    clock.schedule(ms, resolve)
  })
}

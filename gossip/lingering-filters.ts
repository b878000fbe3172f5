import { limits } from '../core/limits.ts'
import type { Clock, Timer } from '../core/ports/clock.ts'
import { FILTERS_PER_TURN } from './bloom-rebuild.ts'

/** Approximate heap bytes of a map entry and a string header. */
const ENTRY_BYTES = 64

/** Filters that have no subscriber, but stay announced for `limits.filterLingerMs` in case their client returns (PROTOCOL 8.7). */
export class LingeringFilters {
  readonly #clock: Clock
  readonly #withdraw: (filter: string) => void
  /** The monotonic second at which each filter expires, earliest first. Filters that expire in the same second share a delta. */
  readonly #expirySeconds = new Map<string, number>()
  #bytes = 0
  #timer: Timer | undefined

  constructor(clock: Clock, withdraw: (filter: string) => void) {
    this.#clock = clock
    this.#withdraw = withdraw
  }

  /** Adds a filter that is not lingering yet. Returns false if it would exceed the memory limit. */
  add(filter: string): boolean {
    if (this.#bytes + bytesOf(filter) > limits.lingeringFilterBytesMax) return false
    const second = Math.ceil((this.#clock.now() + limits.filterLingerMs) / 1000)
    this.#bytes += bytesOf(filter)
    this.#expirySeconds.set(filter, second)
    this.#timer ??= this.#scheduleExpiry(second)
    return true
  }

  /** Removes a filter without withdrawing it. Returns false if it was not lingering. */
  delete(filter: string): boolean {
    if (this.#bytes === 0 || !this.#expirySeconds.delete(filter)) return false
    this.#bytes -= bytesOf(filter)
    return true
  }

  snapshot(): string[] {
    return [...this.#expirySeconds.keys()]
  }

  withdrawAll(): void {
    this.#timer?.cancel()
    this.#timer = undefined
    for (const filter of this.#expirySeconds.keys()) this.#expire(filter)
  }

  #scheduleExpiry(second: number): Timer {
    return this.#clock.schedule(Math.max(1, second * 1000 - this.#clock.now()), () =>
      this.#expireUpTo(second),
    )
  }

  #expireUpTo(dueSecond: number): void {
    this.#timer = undefined
    let count = 0
    for (const [filter, second] of this.#expirySeconds) {
      if (second > dueSecond || count++ === FILTERS_PER_TURN) {
        this.#timer = this.#scheduleExpiry(second)
        return
      }
      this.#expire(filter)
    }
  }

  #expire(filter: string): void {
    this.delete(filter)
    this.#withdraw(filter)
  }
}

function bytesOf(filter: string): number {
  return ENTRY_BYTES + 2 * filter.length
}

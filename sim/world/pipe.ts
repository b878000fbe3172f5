import type { Clock } from '../../core/ports/clock.ts'
import type { NetworkConditions, Site } from './network-conditions.ts'

interface Item {
  readonly readyMs: number
  readonly deliver: () => void
}

/**
 * One direction of a connection. Items are delivered in order after the network delay, and wait while the direction is
 * blocked. Only `close` loses data: it drops undelivered items.
 */
export class Pipe {
  readonly #clock: Clock
  readonly #conditions: NetworkConditions
  readonly #from: Site
  readonly #to: Site
  readonly #unsubscribe: () => void
  #items: Item[] = []
  #lastReadyMs = 0
  #isPumping = false
  /** Infinity while the pipe is open. */
  closedAtMs = Infinity

  constructor(clock: Clock, conditions: NetworkConditions, from: Site, to: Site) {
    this.#clock = clock
    this.#conditions = conditions
    this.#from = from
    this.#to = to
    this.#unsubscribe = conditions.onChanged(() => this.#pump())
  }

  get #isClosed(): boolean {
    return this.closedAtMs < Infinity
  }

  push(bytes: number, deliver: () => void): void {
    if (this.#isClosed) return
    const delayMs = this.#conditions.delayMs(this.#from, this.#to, bytes, this)
    this.#lastReadyMs = Math.max(this.#lastReadyMs, this.#clock.now() + delayMs)
    this.#items.push({ readyMs: this.#lastReadyMs, deliver })
    this.#pump()
  }

  close(): void {
    this.closedAtMs = Math.min(this.closedAtMs, this.#clock.now())
    this.#items = []
    this.#unsubscribe()
  }

  /** Schedules delivery of the first item, unless the direction is blocked. */
  #pump(): void {
    const first = this.#items[0]
    if (first === undefined || this.#isPumping || this.#conditions.isBlocked(this.#from, this.#to)) return
    this.#isPumping = true
    this.#clock.schedule(Math.max(0, first.readyMs - this.#clock.now()), () => {
      this.#isPumping = false
      if (this.#isClosed || this.#conditions.isBlocked(this.#from, this.#to)) return
      this.#items.shift()?.deliver()
      this.#pump()
    })
  }
}

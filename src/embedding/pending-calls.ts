import type { Clock } from '../../core/ports/clock.ts'
import { HookBusyError } from '../auth/access-hooks.ts'

const PENDING_MAX = 10_000

/** Bounds the duration and number of a hook's asynchronous calls. Exceeding either gives a `HookBusyError`. */
export class PendingCalls {
  count = 0
  readonly #clock: Clock
  readonly #timeoutMs: number

  constructor(clock: Clock, timeoutMs: number) {
    this.#clock = clock
    this.#timeoutMs = timeoutMs
  }

  checkCapacity(): void {
    if (this.count >= PENDING_MAX) throw new HookBusyError(`${PENDING_MAX} calls are pending`)
  }

  /** Ignores a result or an error that arrives after the timeout. */
  async wait<T>(result: T | PromiseLike<T>): Promise<T> {
    const outcome = Promise.withResolvers<T>()
    const timer = this.#clock.schedule(this.#timeoutMs, () =>
      outcome.reject(new HookBusyError(`no result after ${this.#timeoutMs} ms`)),
    )
    this.count++
    try {
      Promise.resolve(result).then(outcome.resolve, outcome.reject)
      return await outcome.promise
    } finally {
      this.count--
      timer.cancel()
    }
  }
}

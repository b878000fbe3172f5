import type { Clock } from '../../../core/ports/clock.ts'

/** A few milliseconds of work. */
const STEPS_PER_TURN = 1000

/** Limits the work that all scans of the retained index together do in one event loop turn. Waiting scans take turns. */
export class ScanBudget {
  readonly #clock: Pick<Clock, 'defer'>
  readonly #waiting = new Set<() => void>()
  #steps = STEPS_PER_TURN

  constructor(clock: Pick<Clock, 'defer'>) {
    this.#clock = clock
  }

  /** Takes one step from the budget. If none is left, returns false and calls `resume` in a later turn. */
  take(resume: () => void): boolean {
    if (this.#steps === 0) {
      this.#waiting.add(resume)
      return false
    }
    if (--this.#steps === 0) this.#clock.defer(() => this.#renew())
    return true
  }

  cancel(resume: () => void): void {
    this.#waiting.delete(resume)
  }

  #renew(): void {
    this.#steps = STEPS_PER_TURN
    for (const resume of this.#waiting) {
      if (this.#steps === 0) return
      this.#waiting.delete(resume)
      resume()
    }
  }
}

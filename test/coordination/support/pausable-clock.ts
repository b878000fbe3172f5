import type { Clock, Timer } from '../../../core/ports/clock.ts'

/** The clock of one process, which a test can pause like SIGSTOP: time passes but no task runs. */
export class PausableClock implements Clock {
  readonly #clock: Clock
  /** Tasks that became due while paused; undefined while running. */
  #held: (() => void)[] | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  now(): number {
    return this.#clock.now()
  }

  wallNow(): number {
    return this.#clock.wallNow()
  }

  suspendedMs(): number {
    return this.#clock.suspendedMs()
  }

  schedule(delayMs: number, task: () => void): Timer {
    return this.#timer(run => this.#clock.schedule(delayMs, run), task)
  }

  repeat(intervalMs: number, task: () => void): Timer {
    return this.#timer(run => this.#clock.repeat(intervalMs, run), task)
  }

  defer(task: () => void): void {
    this.#clock.defer(() => this.run(task))
  }

  pause(): void {
    this.#held ??= []
  }

  /** Resumes, running the held tasks in order. */
  resume(): void {
    const held = this.#held ?? []
    this.#held = undefined
    for (const task of held) this.#clock.defer(task)
  }

  /** Runs a task now or, if paused, after `resume`. */
  run(task: () => void): void {
    if (this.#held === undefined) task()
    else this.#held.push(task)
  }

  #timer(start: (run: () => void) => Timer, task: () => void): Timer {
    let isCancelled = false
    const run = (): void => {
      if (!isCancelled) task()
    }
    const timer = start(() => this.run(run))
    return {
      cancel: () => {
        isCancelled = true
        timer.cancel()
      },
    }
  }
}

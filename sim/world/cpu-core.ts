import type { Clock } from '../../core/ports/clock.ts'
import { ProcessClock } from './process-clock.ts'

interface Job {
  readonly costMs: number
  /** True if the job occupies the core but its cost is excluded from `busyMs`. */
  readonly isStall?: boolean
  readonly task: () => void
}

/**
 * The event loop turns of a process whose other work never lets it wait for input. They begin at `offsetMs` plus a multiple of `lengthMs`.
 */
export interface Turns {
  readonly lengthMs: number
  readonly offsetMs: number
}

/**
 * A CPU core that runs jobs one at a time in FIFO order. It models a Node event loop, or a core shared by several
 * processes.
 *
 * A job's declared cost elapses before its task runs. Time that the task or its promise continuations add with `spend` elapses afterwards.
 * With `Turns`, an event waits for the next turn, and its output for the end of that turn.
 */
export class CpuCore {
  readonly #clock: Clock
  readonly #wakeMs: number
  readonly #turns: Turns | undefined
  readonly #jobs: Job[] = []
  /** The events that wait for the next turn. */
  readonly #arrived: Job[] = []
  #turnEndMs = -Infinity
  #next = 0
  #hasJob = false
  /** The time at which the work of the tasks run so far ends. */
  #freeAtMs = -Infinity
  #busyMs = 0

  /** `wakeMs` is the extra cost that `run` adds to a job if the core is idle. */
  constructor(clock: Clock, wakeMs = 0, turns?: Turns) {
    this.#clock = clock
    this.#turns = turns
    this.#wakeMs = wakeMs
  }

  /** Total time spent working, excluding stalls, in ms. */
  get busyMs(): number {
    return this.#busyMs
  }

  /** Time that was added with `spend` and that has not yet elapsed on the virtual clock, in ms. */
  get aheadMs(): number {
    return Math.max(0, this.#freeAtMs - this.#clock.now())
  }

  /** Time until the output of the running task leaves the process, in ms. */
  get outputDelayMs(): number {
    return Math.max(this.aheadMs, this.#turnEndMs - this.#clock.now())
  }

  /** Runs the task of an event after all earlier jobs and a further `costMs` of work. */
  run(costMs: number, task: () => void): void {
    if (this.#turns === undefined) this.runInTurn(costMs, task)
    else if (this.#arrived.push({ costMs, task }) === 1) this.#awaitTurn(this.#turns)
  }

  /** Like `run`, but does not wait for the next turn. */
  runInTurn(costMs: number, task: () => void): void {
    const isAwake = this.#hasJob || this.#freeAtMs >= this.#clock.now()
    this.#add(isAwake ? costMs : costMs + this.#wakeMs, task)
  }

  /** Queues a task at no cost, to observe the state after all earlier jobs. */
  observe(task: () => void): void {
    this.#add(0, task)
  }

  /** Adds work to the current job, which delays its later sends and all later jobs. */
  spend(costMs: number): void {
    this.#freeAtMs = Math.max(this.#freeAtMs, this.#clock.now()) + costMs
    this.#busyMs += costMs
  }

  /** Queues a pause, such as a garbage collection or another process being scheduled. */
  stall(ms: number): void {
    this.#add(ms, () => undefined, true)
  }

  #awaitTurn({ lengthMs, offsetMs }: Turns): void {
    const nowMs = this.#clock.now()
    const beginMs = offsetMs + Math.ceil((nowMs - offsetMs) / lengthMs) * lengthMs
    this.#clock.schedule(beginMs - nowMs, () => {
      this.#turnEndMs = beginMs + lengthMs
      for (const { costMs, task } of this.#arrived.splice(0)) this.runInTurn(costMs, task)
    })
  }

  #add(costMs: number, task: () => void, isStall = false): void {
    this.#jobs.push({ costMs, task, isStall })
    if (!this.#hasJob) this.#begin()
  }

  #begin(): void {
    this.#hasJob = true
    const job = this.#jobs[this.#next++] as Job
    if (this.#next > 1024 && this.#next * 2 > this.#jobs.length) {
      this.#jobs.splice(0, this.#next)
      this.#next = 0
    }
    this.#runWhenFree(job)
  }

  #runWhenFree(job: Job): void {
    const freeAtMs = this.#freeAtMs
    this.#clock.schedule(this.aheadMs + job.costMs, () => {
      // The previous task's promise continuations may have spent more time since.
      const lateMs = this.#freeAtMs === freeAtMs ? 0 : this.#freeAtMs + job.costMs - this.#clock.now()
      if (lateMs > 0) this.#clock.schedule(lateMs, () => this.#finish(job))
      else this.#finish(job)
    })
  }

  #finish({ costMs, task, isStall }: Job): void {
    this.#freeAtMs = Math.max(this.#freeAtMs, this.#clock.now())
    if (isStall !== true) this.#busyMs += costMs
    task()
    if (this.#next < this.#jobs.length) this.#begin()
    else {
      this.#hasJob = false
      this.#next = this.#jobs.length = 0
    }
  }
}

/** The clock of a process on a possibly shared core. Every event queues behind the core's other work. */
export class CoreClock extends ProcessClock {
  readonly core: CpuCore
  readonly #world: Clock

  constructor(world: Clock, core: CpuCore, onThrown: (error: unknown) => void) {
    super(world, 0, onThrown)
    this.core = core
    this.#world = world
  }

  /** Includes the CPU time that the running task has spent so far. */
  override now(): number {
    return super.now() + this.core.aheadMs
  }

  override defer(task: () => void): void {
    this.#world.defer(() => this.core.runInTurn(0, () => super.deliver(task)))
  }

  override deliver(task: () => void): void {
    this.core.run(0, () => super.deliver(task))
  }
}

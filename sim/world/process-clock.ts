import type { Clock, Timer } from '../../core/ports/clock.ts'

/**
 * The clock of one simulated process, through which its timers and external events run.
 *
 * While the process is stopped (SIGSTOP), due tasks are held and run in order when it resumes. A dead process runs
 * no tasks. A virtual machine suspension also halts the monotonic clock, while wall time continues.
 * Promise continuations bypass this clock: pausing or killing the process does not stop them.
 */
export class ProcessClock implements Clock {
  readonly #world: Clock
  readonly #onThrown: (error: unknown) => void
  #state: 'running' | 'stopped' | 'dead' = 'running'
  #held: (() => void)[] = []
  /** The task of every timer that may still fire. */
  readonly #tasks = new Map<ProcessTimer, () => void>()
  #stoppedAtMs = 0
  #suspendedMs = 0
  #wallOffsetMs: number

  /** `onThrown` receives every exception that a task throws. The process keeps running unless the callback kills it. */
  constructor(world: Clock, wallOffsetMs: number, onThrown: (error: unknown) => void) {
    this.#world = world
    this.#wallOffsetMs = wallOffsetMs
    this.#onThrown = onThrown
  }

  get isDead(): boolean {
    return this.#state === 'dead'
  }

  get isStopped(): boolean {
    return this.#state === 'stopped'
  }

  get pendingTasks(): readonly (() => void)[] {
    return [...this.#tasks.values()]
  }

  now(): number {
    return this.#world.now() - this.#suspendedMs
  }

  wallNow(): number {
    return this.#world.wallNow() + this.#wallOffsetMs
  }

  suspendedMs(): number {
    return Math.floor(this.#suspendedMs)
  }

  jumpWallClock(byMs: number): void {
    this.#wallOffsetMs += byMs
  }

  schedule(delayMs: number, task: () => void): Timer {
    const timer = new ProcessTimer(this.#tasks, task)
    this.#arm(timer, this.now() + Math.max(0, delayMs))
    return timer
  }

  /** Repeats the task. As with real timers, ticks missed while the process was paused collapse into one. */
  repeat(intervalMs: number, task: () => void): Timer {
    if (!(intervalMs > 0)) throw new Error(`interval must be > 0 ms, got ${intervalMs}`)
    const timer = new ProcessTimer(this.#tasks, task)
    this.#arm(timer, this.now() + intervalMs, intervalMs)
    return timer
  }

  defer(task: () => void): void {
    this.#world.defer(() => this.deliver(task))
  }

  /** Runs an external event in the process, after any held events. Holds it while paused and drops it if dead. */
  deliver(task: () => void): void {
    if (this.#state === 'dead') return
    if (this.#state === 'stopped' || this.#held.length > 0) {
      this.#held.push(task)
      return
    }
    this.#run(task)
  }

  /** Pauses the process, as SIGSTOP does. */
  stop(): void {
    if (this.#state !== 'running') return
    this.#state = 'stopped'
    this.#stoppedAtMs = this.#world.now()
  }

  /** Resumes the process, as SIGCONT does. `isSuspension` is true if the whole machine was suspended. */
  continue(isSuspension = false): void {
    if (this.#state !== 'stopped') return
    this.#state = 'running'
    if (isSuspension) this.#suspendedMs += this.#world.now() - this.#stoppedAtMs
    this.#runHeld()
  }

  /** Ends the process, as SIGKILL does. */
  kill(): void {
    this.#state = 'dead'
    this.#held = []
    this.#tasks.clear()
  }

  #arm(timer: ProcessTimer, dueMs: number, intervalMs?: number): void {
    this.#world.schedule(dueMs - this.now(), () => {
      if (this.#tasks.has(timer)) this.deliver(() => this.#fire(timer, dueMs, intervalMs))
    })
  }

  #fire(timer: ProcessTimer, dueMs: number, intervalMs: number | undefined): void {
    const task = this.#tasks.get(timer)
    if (task === undefined) return
    // A suspension halts this clock, so the timer may not be due yet and must then be scheduled again.
    if (this.now() < dueMs - 1e-6) return this.#arm(timer, dueMs, intervalMs)
    if (intervalMs === undefined) timer.cancel()
    else this.#arm(timer, this.now() + intervalMs, intervalMs)
    task()
  }

  /** Runs held tasks one per world event, so that promises settle between them. */
  #runHeld(): void {
    this.#world.defer(() => {
      if (this.#state !== 'running') return
      const task = this.#held.shift()
      if (task === undefined) return
      this.#run(task)
      if (this.#held.length > 0) this.#runHeld()
    })
  }

  #run(task: () => void): void {
    try {
      task()
    } catch (error) {
      this.#onThrown(error)
    }
  }
}

class ProcessTimer implements Timer {
  readonly #tasks: Map<ProcessTimer, () => void>

  constructor(tasks: Map<ProcessTimer, () => void>, task: () => void) {
    this.#tasks = tasks.set(this, task)
  }

  cancel(): void {
    this.#tasks.delete(this)
  }
}

import { uptime } from 'node:os'
import { performance } from 'node:perf_hooks' // the global is an accessor, which is slower
import type { Clock, DeferKind, LoopClock, Timer } from '../../core/ports/clock.ts'

/** Longest delay that `setTimeout` supports; a longer one fires immediately. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1

/** Two clock readings taken within this interval count as simultaneous. */
const READ_MS_MAX = 10

/**
 * Periodic tasks with an interval from `TICK_MS` to `SHARED_MS_MAX` share one timer: waking up costs an idle node more than the tasks do.
 */
const TICK_MS = 50
const SHARED_MS_MAX = 10_000
/** Tasks whose interval is a multiple of this run only at multiples of it, so that an idle node wakes no more often. */
const COARSE_TICK_MS = 250

/** A longer chain of flushes continues in the next turn, so that it cannot starve I/O. */
const FLUSH_ROUNDS_MAX = 3

interface PeriodicTask {
  readonly intervalMs: number
  readonly run: () => void
  dueMs: number
}

/** The real system clocks. Timers do not keep the process alive. */
export class SystemClock implements Clock, LoopClock {
  readonly #periodic = new Set<PeriodicTask>()
  #ticker: Timer | undefined
  #tickAtMs = Infinity
  /** Not empty exactly while `#runFlushes` is scheduled or running. */
  #flushes: (() => void)[] = []

  now(): number {
    return performance.now()
  }

  idleMs(): number {
    return performance.nodeTiming.idleTime
  }

  wallNow(): number {
    return Date.now()
  }

  /** Returns uptime minus monotonic time, a difference that grows during system suspend. Always 0 outside Linux. */
  suspendedMs(): number {
    if (process.platform !== 'linux') return 0
    for (;;) {
      const beforeMs = this.now()
      const uptimeMs = uptime() * 1000
      // Retry if the process was interrupted between the two readings.
      if (this.now() - beforeMs < READ_MS_MAX) return Math.floor(uptimeMs - beforeMs)
    }
  }

  schedule(delayMs: number, task: () => void): Timer {
    const dueMs = this.now() + delayMs
    let handle: NodeJS.Timeout
    const arm = (): void => {
      const stepMs = Math.min(Math.max(0, Math.ceil(dueMs - this.now())), TIMEOUT_MS_MAX)
      // Node's timers truncate fractions and may fire up to a millisecond early.
      handle = setTimeout(() => (this.now() < dueMs ? arm() : task()), stepMs)
      handle.unref()
    }
    arm()
    return { cancel: () => clearTimeout(handle) }
  }

  repeat(intervalMs: number, task: () => void): Timer {
    if (!(intervalMs > 0)) throw new Error(`interval must be > 0 ms, got ${intervalMs}`)
    if (intervalMs < TICK_MS || intervalMs > SHARED_MS_MAX) return startInterval(intervalMs, task)
    const periodic = { intervalMs, run: task, dueMs: this.now() + intervalMs }
    this.#periodic.add(periodic)
    this.#wakeAt(tickOf(periodic))
    return { cancel: () => void this.#periodic.delete(periodic) }
  }

  #wakeAt(atMs: number): void {
    if (atMs >= this.#tickAtMs) return
    this.#tickAtMs = atMs
    this.#ticker?.cancel()
    this.#ticker = this.schedule(atMs - this.now(), () => this.#tick())
  }

  #tick(): void {
    const nowMs = this.now()
    try {
      for (const task of this.#periodic) {
        if (tickOf(task) > nowMs) continue
        // Keeps the average rate, without catching up after a stall.
        task.dueMs = Math.max(task.dueMs, nowMs - tickMsOf(task)) + task.intervalMs
        task.run()
      }
    } finally {
      let nextMs = (this.#tickAtMs = Infinity)
      for (const task of this.#periodic) nextMs = Math.min(nextMs, tickOf(task))
      this.#wakeAt(nextMs)
    }
  }

  defer(task: () => void, kind?: DeferKind): void {
    if (kind === undefined) this.afterIo(task)
    else if (this.#flushes.push(task) === 1) this.afterIo(this.#runFlushes)
  }

  protected get isFlushDue(): boolean {
    return this.#flushes.length > 0
  }

  protected afterIo(task: () => void): void {
    setImmediate(task)
  }

  /** Runs a chain such as commit, acceptance and link write in one event loop turn, instead of one turn per step. */
  readonly #runFlushes = (): void => {
    const tasks = this.#flushes
    let done = 0
    try {
      for (let round = 0; round < FLUSH_ROUNDS_MAX; round++)
        for (const end = tasks.length; done < end;) tasks[done++]?.()
    } finally {
      this.#flushes = tasks.slice(done)
      if (done < tasks.length) this.afterIo(this.#runFlushes)
    }
  }
}

function tickMsOf({ intervalMs }: PeriodicTask): number {
  return intervalMs % COARSE_TICK_MS === 0 ? COARSE_TICK_MS : TICK_MS
}

/** Returns the time of the first tick at which the task is due. */
function tickOf(task: PeriodicTask): number {
  return Math.ceil(task.dueMs / tickMsOf(task)) * tickMsOf(task)
}

function startInterval(intervalMs: number, task: () => void): Timer {
  const handle = setInterval(task, intervalMs).unref()
  return { cancel: () => clearInterval(handle) }
}

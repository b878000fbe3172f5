/** Handle of a scheduled task. Cancelling twice, or after a one-time task has run, does nothing. */
export interface Timer {
  cancel(): void
}

/**
 * The only source of time for core code, so that it can run in virtual time.
 *
 * Ordering: tasks run one at a time, never inside the call that scheduled them, in order of due time and then of scheduling (real timers
 * only roughly). Loss: none; a task may run late by any amount, but `schedule` never runs one early.
 */
export interface Clock {
  /** Monotonic, fractional ms from an arbitrary origin. In a simulation it does not advance while a task runs. */
  now(): number
  /**
   * Milliseconds since the Unix epoch. May jump either way, so measure elapsed time within a process with `now`. See also `ClusterClock`.
   */
  wallNow(): number
  /** Whole ms of system suspend that `now` has not counted, from an arbitrary origin; a real clock returns 0 outside Linux. */
  suspendedMs(): number
  /**
   * Runs `task` once, `delayMs` (≥ 0) from now. Real timers do not keep the process alive. A `flush` task (see `defer`) is due within a few
   * milliseconds, so that a clock may poll for it.
   */
  schedule(delayMs: number, task: () => void, kind?: 'flush'): Timer
  /** Runs `task` every `intervalMs` (> 0), first after one interval, until cancelled. A real clock may defer it by up to 250 ms. */
  repeat(intervalMs: number, task: () => void): Timer
  /**
   * Runs `task` after the current I/O events are handled. Not cancellable.
   *
   * A `flush` task passes on output and does not need to yield: it may overtake other tasks, and may follow the flush that requested it
   * without I/O or microtasks in between.
   *
   * An `output` task is a flush that writes only to sockets. Under light load it may run right after the current I/O event, in a microtask.
   */
  defer(task: () => void, kind?: DeferKind): void
  /** Present if the clock may sleep between event loop turns, so that each turn handles more input. */
  readonly coalescing?: InputCoalescing
}

export type DeferKind = 'flush' | 'output'

/** The clock of a real event loop. */
export interface LoopClock extends Pick<Clock, 'now'> {
  /** The total time that the event loop has waited for events or slept. */
  idleMs(): number
}

/** The traffic from which a clock decides whether to sleep. */
export interface InputCoalescing {
  /** The current minimum duration of a turn; 0 if the clock does not sleep. */
  readonly turnMs: number
  /** Input from a client that had been silent for `silentMs`. */
  onIsolatedInput(nowMs: number, silentMs: number): void
  /** Input from a client that sends continuously, and whose throughput may therefore depend on the broker's response time. */
  onSustainedInput(nowMs: number): void
  /** A write that waits for others to share its commit. */
  onDelayedWrite(): void
  onAccepted(): void
}

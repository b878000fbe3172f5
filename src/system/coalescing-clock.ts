import { performance } from 'node:perf_hooks'
import { CoalescingPolicy } from '../../core/coalescing-policy.ts'
import type { DeferKind, Timer } from '../../core/ports/clock.ts'
import { SystemClock } from './system-clock.ts'

const RESOLVED = Promise.resolve()
const NEVER_NOTIFIED = new Int32Array(new SharedArrayBuffer(4))

/** A timer that is checked in each turn while the clock sleeps between turns, which costs far less than one of Node's. */
class PolledTimer implements Timer {
  readonly dueMs: number
  /** Undefined once it has run or was cancelled. */
  task: (() => void) | undefined

  constructor(dueMs: number, task: () => void) {
    this.dueMs = dueMs
    this.task = task
  }

  run(): void {
    const { task } = this
    this.cancel()
    task?.()
  }

  cancel(): void {
    this.task = undefined
  }
}

/**
 * Sleeps briefly once an event loop turn has flushed its output, so that the next turn handles several packets. It blocks the thread, and
 * is therefore only for a process that runs nothing but Grapevine. See "Input is coalesced" in docs/design/DECISIONS.md.
 */
export class CoalescingClock extends SystemClock {
  readonly coalescing = new CoalescingPolicy(this)
  #pendingTasks = 0
  /** The event loop's total active time when the previous turn ended. */
  #activeMs = 0
  /** True from a turn's first deferred task until `#endTurn`. */
  #isTurnEndDue = false
  /** Empty unless `#isTurnEndDue`. */
  #timers: PolledTimer[] = []
  #sleptMs = 0
  /** Not empty exactly while `#writeEarly` is scheduled. */
  #outputs: (() => void)[] = []

  override idleMs(): number {
    return super.idleMs() + this.#sleptMs
  }

  override schedule(delayMs: number, task: () => void, kind?: 'flush'): Timer {
    if (kind === undefined || !this.#requestTurnEnd()) return super.schedule(delayMs, task)
    const timer = new PolledTimer(this.now() + delayMs, task)
    this.#timers.push(timer)
    return timer
  }

  override defer(task: () => void, kind?: DeferKind): void {
    if (kind !== 'output' || this.isFlushDue || !this.coalescing.allowsEarlyWrite()) super.defer(task, kind)
    else if (this.#outputs.push(task) === 1) void RESOLVED.then(this.#writeEarly)
  }

  readonly #writeEarly = (): void => {
    const tasks = this.#outputs
    this.#outputs = []
    for (const task of tasks) {
      // A commit or an acceptance adds to the output, and they should share one write.
      if (this.isFlushDue) super.defer(task, 'flush')
      else task()
    }
  }

  /** Returns false if the current turn is not coalesced. */
  #requestTurnEnd(): boolean {
    if (!this.#isTurnEndDue && this.coalescing.turnMs > 0) this.defer(doNothing, 'flush')
    return this.#isTurnEndDue
  }

  protected override afterIo(task: () => void): void {
    if (this.coalescing.turnMs === 0) return super.afterIo(task)
    this.#pendingTasks++
    this.#isTurnEndDue = true
    setImmediate(this.#run, task)
  }

  readonly #run = (task: () => void): void => {
    this.#pendingTasks--
    if (this.#timers.length > 0) this.#runTimers()
    task()
    // A microtask, because the task may have left its write to one.
    if (this.#pendingTasks === 0) void RESOLVED.then(this.#endTurn)
  }

  #runTimers(): void {
    const nowMs = this.now()
    for (const timer of this.#timers) if (timer.dueMs <= nowMs) timer.run()
    this.#timers = this.#timers.filter(isWaiting)
  }

  readonly #endTurn = (): void => {
    if (this.#pendingTasks > 0) return
    const { idleTime } = performance.nodeTiming
    const endMs = this.now()
    const sleepMs = this.coalescing.sleepMsAfter(endMs - idleTime - this.#activeMs)
    if (sleepMs > 0) Atomics.wait(NEVER_NOTIFIED, 0, 0, sleepMs)
    const wokenMs = this.now()
    this.#sleptMs += wokenMs - endMs
    this.#activeMs = wokenMs - idleTime
    this.#isTurnEndDue = false
    if (this.#timers.length === 0) return
    // Without a sleep, polling would spin.
    if (sleepMs > 0 && this.#timers.some(isWaiting) && this.#requestTurnEnd()) return
    for (const timer of this.#timers.splice(0))
      if (isWaiting(timer)) super.schedule(timer.dueMs - this.now(), () => timer.run())
  }
}

function isWaiting({ task }: PolledTimer): boolean {
  return task !== undefined
}

function doNothing(): void {}

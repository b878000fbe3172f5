import { performance } from 'node:perf_hooks'
import { CoalescingPolicy } from '../../core/coalescing-policy.ts'
import { SystemClock } from './system-clock.ts'

const RESOLVED = Promise.resolve()
const NEVER_NOTIFIED = new Int32Array(new SharedArrayBuffer(4))

/**
 * Sleeps briefly once an event loop turn has flushed its output, so that the next turn handles several packets. It blocks the thread, and
 * is therefore only for a process that runs nothing but Grapevine. See "Input is coalesced" in docs/DECISIONS.md.
 */
export class CoalescingClock extends SystemClock {
  readonly coalescing = new CoalescingPolicy(this)
  #pendingTasks = 0
  /** The event loop's total active time when the previous turn ended. */
  #activeMs = 0

  protected override afterIo(task: () => void): void {
    if (this.coalescing.turnMs === 0) return super.afterIo(task)
    this.#pendingTasks++
    setImmediate(this.#run, task)
  }

  readonly #run = (task: () => void): void => {
    this.#pendingTasks--
    task()
    // A microtask, because the task may have left its write to one.
    if (this.#pendingTasks === 0) void RESOLVED.then(this.#endTurn)
  }

  readonly #endTurn = (): void => {
    if (this.#pendingTasks > 0) return
    const { idleTime } = performance.nodeTiming
    const sleepMs = this.coalescing.sleepMsAfter(this.now() - idleTime - this.#activeMs)
    if (sleepMs > 0) Atomics.wait(NEVER_NOTIFIED, 0, 0, sleepMs)
    this.#activeMs = this.now() - idleTime
  }
}

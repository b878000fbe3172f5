import { uptime } from 'node:os'
import { performance } from 'node:perf_hooks' // the global is an accessor, which is slower
import type { Clock, Timer } from '../core/ports/clock.ts'

/** Longest delay that `setTimeout` supports; a longer one fires immediately. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1

/** Two clock readings taken within this interval count as simultaneous. */
const READ_MS_MAX = 10

/** The real system clocks. Timers do not keep the process alive. */
export class SystemClock implements Clock {
  now(): number {
    return performance.now()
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
    const handle = setInterval(task, intervalMs)
    handle.unref()
    return { cancel: () => clearInterval(handle) }
  }

  defer(task: () => void): void {
    setImmediate(task)
  }
}
